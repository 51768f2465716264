package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
)

// A transfer sends the messages of this node to another one, batch by batch: it reads the oldest messages, sends them, and
// removes them only when the other node has stored them. Whichever node crashes in between, a message is in at least one place; if the
// answer is lost it is in both.
//
// Nothing else may take messages meanwhile, or they would be transferred and delivered. So a suspended topic or channel gives
// nothing to its channels or consumers; FIN, REQ and TOUCH go on.

const (
	transferMessages = 1000      // in a batch
	transferBytes    = 512 << 10 // of bodies in a batch, except for one that is larger alone
)

// Refuse makes every topic refuse publishes for that reason, or accept them again if it is nil. When it returns, all publishes that
// began earlier have ended.
func (b *Broker) Refuse(reason error) {
	b.mu.Lock()
	b.refusal = reason
	b.mu.Unlock()
	topics := b.Topics()
	for _, t := range topics {
		t.set(func(r *route) { r.refusal = reason })
	}
	for _, t := range topics { // afterwards, because one may wait for a slow disk
		t.awaitPublishers()
	}
}

// Refusal returns why publishes are refused, or nil.
func (b *Broker) Refusal() error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.refusal
}

// Suspend stops or resumes all deliveries, those of topics to channels as well. Ephemeral ones go on: they are not
// transferred.
func (b *Broker) Suspend(on bool) {
	b.mu.Lock()
	b.suspended = on
	b.mu.Unlock()
	topics := slices.DeleteFunc(b.Topics(), func(t *Topic) bool { return names.Ephemeral(t.name) })
	for _, t := range topics {
		t.set(func(r *route) { r.held.set(suspended, on) })
		for _, c := range t.route.Load().channels {
			c.suspend(on)
		}
	}
	for _, t := range topics {
		t.awaitPublishers()
	}
}

func (c *Channel) suspend(on bool) {
	if c.disk != nil {
		c.hold(suspended, on)
	}
}

// InFlight counts the messages that connected consumers have to finish, without those of ephemeral channels.
func (b *Broker) InFlight() (n int) {
	for _, t := range b.Topics() {
		for _, c := range t.route.Load().channels {
			if c.disk == nil || names.Ephemeral(t.name) {
				continue
			}
			c.mu.Lock()
			for _, s := range c.consumers {
				n += s.deadlines.count
			}
			c.mu.Unlock()
		}
	}
	return n
}

// transfer sends each batch that next returns, and then removes it.
func transfer(send func([]message.Message) error, next func() (batch []message.Message, remove func() error, err error)) (sent int, err error) {
	for {
		batch, remove, err := next()
		if err == nil && len(batch) > 0 {
			err = send(batch)
		}
		if err != nil || len(batch) == 0 {
			return sent, err
		}
		sent += len(batch)
		if err := remove(); err != nil {
			return sent, err
		}
	}
}

// awaitMove returns when messages that are being moved elsewhere have arrived. No other move begins in a suspended queue.
func (q *waitingQueue) awaitMove() {
	q.moving.Lock()
	q.moving.Unlock() //nolint:staticcheck // an empty critical section is the point
}

// Transfer sends away the topic queue, until it is empty or send fails. The topic is suspended.
func (t *Topic) Transfer(send func([]message.Message) error) (sent int, err error) {
	t.queue.awaitMove()
	t.queue.finishCopy()
	if sent, err = transfer(send, t.queue.oldest); err != nil {
		return sent, err
	}
	for _, s := range t.openedStreams() {
		n, err := transfer(send, s.oldest)
		if sent += n; err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// Transfer sends away the waiting and deferred messages of the channel, and then, if inFlight is set, those in flight. The
// channel is suspended.
func (c *Channel) Transfer(send func([]message.Message) error, inFlight bool) (sent int, err error) {
	c.awaitMove()
	defer func() { c.moved.Add(uint64(sent)) }()
	return transfer(send, func() (batch []message.Message, remove func() error, err error) {
		if batch, remove, err = c.oldest(); err != nil || len(batch) > 0 {
			return batch, remove, err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.clock()
		switch {
		case c.exiting:
			return nil, nil, ErrExiting
		case len(c.deferred.heap) > 0:
			batch, remove = c.lastDeferred()
		case inFlight:
			batch, remove = c.someInFlight()
		}
		return batch, remove, nil
	})
}

// lastDeferred returns deferred messages from the end of the heap, which can be cut off. c.mu is held.
func (c *Channel) lastDeferred() (batch []message.Message, remove func() error) {
	heap := c.deferred.heap
	for size := 0; len(heap) > 0 && len(batch) < transferMessages; heap = heap[:len(heap)-1] {
		m := heap[len(heap)-1]
		if size += len(m.Body); size > transferBytes && len(batch) > 0 {
			break
		}
		m.Due += c.clockDiff
		batch = append(batch, m)
	}
	return batch, func() error {
		c.mu.Lock()
		for i := range batch {
			c.finish(&batch[i])
		}
		c.deferred.remove(batch)
		c.unlock(0)
		return nil
	}
}

// someInFlight returns messages in flight that this channel owns. c.mu is held.
func (c *Channel) someInFlight() (batch []message.Message, remove func() error) {
	var ids []message.ID
	size := 0
	for s := range c.holders {
		for slot := s.deadlines.first; slot != 0 && len(batch) < transferMessages && size < transferBytes; {
			f := &c.inFlight.slots[slot]
			if f.message.Origin != message.FromSource {
				batch, ids = append(batch, f.message), append(ids, f.message.ID)
				size += len(f.message.Body)
			}
			slot = f.after
		}
	}
	return batch, func() error {
		c.mu.Lock()
		c.endFlights(ids, Finished)
		c.unlock(0)
		return nil
	}
}

// Accept stores messages that another node transfers from its channel of the same name.
func (c *Channel) Accept(batch []message.Message) error {
	if stored, err := c.acceptDurable(batch); stored || err != nil {
		return err
	}
	return c.put(batch, nil, true)
}
