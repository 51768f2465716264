package queue

import (
	"errors"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
)

// A withdrawal takes waiting messages out of a queue because a user wants them elsewhere, or gone. They leave only when send has stored
// them. Deliveries stop meanwhile, as for a transfer, because messages must not be in two places.

// ErrBusy means that messages cannot be withdrawn now, because the node drains.
var ErrBusy = errors.New("messages are being moved already")

// ErrOnlyAll means that messages of a durable topic that are not in memory can only be withdrawn all together.
var ErrOnlyAll = errors.New("cannot select messages on disk in a durable topic: move or drop all")

// Withdrawal says which waiting messages are taken out of a queue, and where they go.
type Withdrawal struct {
	IDs  []message.ID // none means all
	To   *Topic       // as new messages of this topic
	Back bool         // return dead letters to their channels; those of unknown or ephemeral origin stay
}

// maxSearched limits the messages on disk that are searched for IDs. Users choose from those that Peek shows.
const maxSearched = 1000

// withdrawal is the state of a running Withdraw.
type withdrawal struct {
	wants func(*message.Message) bool
	send  func([]message.Message) error
	limit int // 0 is no limit
	done  int
}

// Withdraw moves waiting messages of a channel or, without one, those in the topic queue, or drops them. It returns how many.
// Messages on disk that stay while later ones leave go to the end of the queue.
func (b *Broker) Withdraw(t *Topic, c *Channel, o Withdrawal) (n int, err error) {
	ids := map[message.ID]bool{}
	for _, id := range o.IDs {
		ids[id] = true
	}
	w := withdrawal{limit: len(ids), send: func([]message.Message) error { return nil }}
	w.wants = func(m *message.Message) bool {
		known := true
		if o.Back {
			l, found := b.Letter(m.ID)
			known = found && !names.Ephemeral(l.Topic) && !names.Ephemeral(l.Channel) // which is gone, or could drop it
		}
		return known && (len(ids) == 0 || ids[m.ID])
	}
	switch {
	case o.Back:
		w.send = b.SendBack
	case o.To != nil:
		w.send = func(batch []message.Message) error {
			copies := make([]message.Message, len(batch))
			for i := range batch {
				copies[i].Body = batch[i].Body
			}
			return o.To.PutHere(copies)
		}
	}
	count := &t.queue.emptied
	if c != nil {
		err = c.withdraw(&w)
		if count = &c.emptied; o.Back || o.To != nil {
			count = &c.moved
		}
	} else {
		err = t.withdraw(&w)
	}
	count.Add(uint64(w.done))
	return w.done, err
}

// withdraw stops deliveries while it takes messages out. It returns ErrBusy if a drain has stopped them.
func (c *Channel) withdraw(w *withdrawal) error {
	c.moving.Lock()
	defer c.moving.Unlock()
	c.mu.Lock()
	busy := c.exiting || c.held&suspended != 0
	c.mu.Unlock()
	if busy {
		return ErrBusy
	}
	c.hold(frozen, true)
	defer c.hold(frozen, false)
	return c.waitingQueue.withdraw(w)
}

func (t *Topic) withdraw(w *withdrawal) error {
	t.queue.moving.Lock()
	defer t.queue.moving.Unlock()
	if r := t.route.Load(); r.exiting || r.held&suspended != 0 {
		return ErrBusy
	}
	t.set(func(r *route) { r.held.set(frozen, true) })
	defer t.set(func(r *route) { r.held.set(frozen, false) })
	t.awaitPublishers()
	t.queue.finishCopy()
	err := t.queue.withdraw(w)
	for _, s := range t.openedStreams() {
		if err == nil {
			putBack := s.Publish // all are looked at anyway, so those that stay keep their order
			if w.limit > 0 {
				putBack = nil
			}
			err = w.take(s.Waiting(), s.oldest, putBack)
		}
	}
	return err
}

func (q *waitingQueue) withdraw(w *withdrawal) error {
	q.mu.Lock()
	left := q.disk.Depth()
	if w.limit > 0 {
		left = min(left, maxSearched)
	}
	wanted := q.memory.extract(w.wants)
	q.unlockAndWake()
	for len(wanted) > 0 {
		batch := message.Front(wanted, transferMessages, transferBytes)
		if err := w.send(batch); err != nil {
			q.mu.Lock()
			q.memory.pushFront(wanted)
			q.unlockAndWake()
			return err
		}
		q.disk.finish(message.IDs(batch)...)
		w.done += len(batch)
		wanted = wanted[len(batch):]
	}
	if q.disk.cursors() != nil {
		return w.take(left, q.disk.oldest, nil)
	}
	return w.take(left, q.disk.oldest, q.disk.Put)
}

// take goes through the next left messages of a queue, batch by batch, and sends those that are wanted. putBack appends the others to the
// queue. If it is nil, there may be no others.
func (w *withdrawal) take(left int64, next func() (batch []message.Message, remove func() error, err error),
	putBack func([]message.Message) error) error {
	for left > 0 && (w.limit == 0 || w.done < w.limit) {
		batch, remove, err := next()
		if err != nil || len(batch) == 0 {
			return err
		}
		wanted, rest := split(batch, w.wants)
		switch {
		case len(rest) > 0 && putBack == nil:
			return ErrOnlyAll
		case len(wanted) > 0:
			err = w.send(wanted)
		}
		if err == nil && len(rest) > 0 {
			err = putBack(rest)
		}
		if err == nil {
			err = remove()
		}
		if err != nil {
			return err
		}
		w.done, left = w.done+len(wanted), left-int64(len(batch))
	}
	return nil
}
