package queue

import (
	"errors"
	"fmt"
	"math"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
)

// A withdrawal takes waiting messages out of a queue because a user wants them elsewhere, or gone. They leave only when send has stored
// them. Deliveries stop meanwhile, as for a transfer, because messages must not be in two places.

// ErrBusy means that messages cannot be withdrawn now, because the node drains.
var ErrBusy = errors.New("messages are being moved already")

// Withdrawal says which waiting messages are taken out of a queue, and where they go. Without To and Back they are dropped.
type Withdrawal struct {
	IDs  []message.ID // these, also if they are deferred; none means all that wait
	To   string       // as new messages of this topic
	Back bool         // return dead letters to their channels; those of unknown or ephemeral origin stay
}

// withdrawal is the state of a running Withdraw.
type withdrawal struct {
	wants  func(*message.Message) bool
	send   func([]message.Message) error
	limit  int  // 0 is no limit
	choosy bool // it may leave waiting messages
	done   int
}

// Withdraw moves waiting messages of a channel or, without one, those in the topic queue, or drops them. It returns how many.
// The others keep their order, within the limits of takeFrom.
func (b *Broker) Withdraw(t *Topic, c *Channel, o Withdrawal) (n int, err error) {
	q, ids := &t.queue.waitingQueue, idSet(o.IDs)
	if c != nil {
		q = &c.waitingQueue
	}
	w := withdrawal{limit: len(o.IDs), choosy: len(ids) > 0 || o.Back, send: sendNowhere} // an id is named once for each message
	began := b.Clock().Now()
	w.wants = func(m *message.Message) bool {
		waits := q.isOfTopic() || m.Due <= began // stores have deferred messages among the others
		return (len(ids) == 0 && waits || ids[m.ID]) && (!o.Back || b.canSendBack(m))
	}
	switch {
	case o.Back:
		w.send = func(batch []message.Message) error { return b.sendBack(q, batch) }
	case o.To != "":
		w.send = func(batch []message.Message) error { return q.republish(o.To, "", batch) }
	}
	if c != nil {
		err = c.whileFrozen(func() error { return c.withdraw(&w) })
	} else {
		err = t.withdraw(&w)
	}
	if c != nil && (o.Back || o.To != "") {
		c.moved.Add(uint64(w.done))
	} else {
		q.emptied.Add(uint64(w.done))
	}
	return w.done, err
}

// canSendBack reports whether a dead letter has a known origin. An ephemeral one is gone, or could drop it.
func (b *Broker) canSendBack(m *message.Message) bool {
	l, known := b.LetterAt(m.ID, m.Timestamp)
	return known && !names.Ephemeral(l.Topic) && !names.Ephemeral(l.Channel)
}

func idSet(ids []message.ID) map[message.ID]bool {
	set := make(map[message.ID]bool, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

// whileFrozen calls do while the channel delivers nothing, and no other messages are moved, skipped or all dropped. It returns ErrBusy
// instead if a drain has stopped the channel.
func (c *Channel) whileFrozen(do func() error) error {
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
	return do()
}

func (c *Channel) withdraw(w *withdrawal) error {
	c.endResting()
	if w.limit > 0 { // first, because they may become due meanwhile
		if err := c.withdrawDeferred(w); err != nil {
			return err
		}
	}
	return c.waitingQueue.withdraw(w)
}

// withdrawDeferred sends the wanted messages that are deferred in memory.
func (c *Channel) withdrawDeferred(w *withdrawal) error {
	c.mu.Lock()
	wanted := c.deferred.extract(w.wants)
	c.mu.Unlock()
	return c.sendTaken(w, wanted, func(rest []message.Message) {
		for _, m := range rest {
			c.deferred.push(m)
		}
		_, now := c.clock()
		c.arm(now, c.deferred.earliest())
	})
}

func (t *Topic) withdraw(w *withdrawal) error {
	t.queue.moving.Lock()
	defer t.queue.moving.Unlock()
	switch r := t.route.Load(); {
	case r.exiting || r.held&suspended != 0:
		return ErrBusy
	case r.open && !t.queue.failing.Load(): // its messages are the channels' already, as in a journal, even if not all are copied yet
		return nil
	}
	t.set(func(r *route) { r.held.set(frozen, true) })
	defer t.set(func(r *route) { r.held.set(frozen, false) })
	t.AwaitPublishers()
	t.queue.finishCopy()
	err := t.queue.withdraw(w)
	r := t.route.Load()
	for _, s := range r.streams {
		switch {
		case err != nil:
		case w.choosy && r.policy != nil && !r.policy.Key.IsZero():
			err = t.takeInOrder(w, s)
		default:
			err = w.takeFrom(s, maxRotated)
		}
	}
	return err
}

func (q *waitingQueue) withdraw(w *withdrawal) error {
	q.mu.Lock()
	wanted := q.memory.extract(w.wants)
	q.unlockAndWake()
	err := q.sendTaken(w, wanted, q.memory.pushFront)
	if err == nil {
		err = q.withdrawParked(w)
	}
	for _, s := range q.byRank() {
		if _, lends := s.Store.(Lender); err == nil && lends {
			err = q.withdrawLent(w, s)
		} else if err == nil {
			err = w.takeFrom(s, maxRotated)
		}
	}
	return err
}

// sendTaken sends messages that the caller has taken out of memory. After an error it calls putBack with the rest, under q.mu.
func (q *waitingQueue) sendTaken(w *withdrawal, taken []message.Message, putBack func([]message.Message)) error {
	for len(taken) > 0 {
		batch := message.Front(taken, invariants.Batch(MoveMessages), MoveBytes)
		whole, err := withBodies(q.byRank(), batch)
		if err == nil {
			err = w.send(whole)
		}
		q.mu.Lock()
		if err != nil {
			putBack(taken)
			q.unlockAndWake()
			return err
		}
		q.tellAll(batch, Finished)
		q.unlockAndWake()
		w.done, taken = w.done+len(batch), taken[len(batch):]
	}
	return nil
}

// withdrawParked sends the wanted messages that wait behind their keys.
func (q *waitingQueue) withdrawParked(w *withdrawal) error {
	sent := map[copyID]bool{}
	defer func() {
		q.mu.Lock()
		defer q.unlockAndWake()
		wasSent := func(m *message.Message) bool { return sent[idOf(m)] }
		if len(sent) > 0 { // some may have got their turn meanwhile
			q.tellAll(append(q.lanes.extract(wasSent), q.memory.extract(wasSent)...), Finished)
		}
	}()
	return w.sendFrom(q.scanParked(), func(m *message.Message) { sent[idOf(m)] = true })
}

// sendFrom sends the wanted messages of a scan, and calls sent for each. The caller removes them.
func (w *withdrawal) sendFrom(next Scanner, sent func(*message.Message)) error {
	for !w.complete() {
		batch, err := next()
		if err != nil || len(batch) == 0 {
			return err
		}
		if batch, _ = split(batch, w.wants); len(batch) == 0 {
			continue
		}
		if err := w.send(batch); err != nil {
			return err
		}
		for i := range batch {
			sent(&batch[i])
		}
		w.done += len(batch)
	}
	return nil
}

// withdrawLent sends the wanted messages of a journal. It borrows those before them, and gives them back at the end.
func (q *waitingQueue) withdrawLent(w *withdrawal, s store) error {
	var passed []message.Message
	answer := func(batch []message.Message, outcome Outcome) {
		q.mu.Lock()
		defer q.unlockAndWake()
		q.tellAll(batch, outcome)
	}
	defer func() { answer(passed, Returned) }()
	left, err := w.countIn(s.Scan())
	for err == nil && left > 0 {
		if len(passed) > MaxParked {
			return fmt.Errorf("%w messages wait before the chosen ones: up to %d can be passed over", ErrTooMany, MaxParked)
		}
		var batch []message.Message
		if batch, err = s.Take(invariants.Batch(MoveMessages)); len(batch) == 0 {
			break
		}
		for i := range batch {
			batch[i].Origin = s.origin
		}
		wanted, rest := split(batch, w.wants)
		if len(wanted) > 0 {
			err = w.send(wanted)
		}
		if err != nil {
			wanted, rest = nil, batch
		}
		answer(wanted, Finished)
		w.done, left = w.done+len(wanted), left-len(wanted)
		for _, m := range rest {
			m.Body = ""
			passed = append(passed, m)
		}
	}
	return err
}

func (w *withdrawal) complete() bool { return w.limit > 0 && w.done >= w.limit }

// maxRotated is the largest backlog that is written again to keep its order. As many messages stay in memory by default.
const maxRotated = 10_000

// takeFrom sends the wanted messages that a backlog has now. Only its front can be removed, so the others among them go to the end. The
// rest follows them, which restores the order, if the backlog has no more than rotate messages.
func (w *withdrawal) takeFrom(b Backlog, rotate int64) error {
	counts := b.Count()
	all := counts.Waiting + counts.Deferred
	if all == 0 || w.complete() {
		return nil
	}
	left, err := w.countIn(b.Scan())
	for unseen, rotating := all, false; err == nil && unseen > 0 && (left > 0 || rotating); {
		n := min(unseen, int64(invariants.Batch(MoveMessages)))
		if unseen == all { // so that taking the first few moves no others
			n = min(n, int64(left))
		}
		var f Front
		if f, err = b.Oldest(int(n)); err != nil || len(f.Messages) == 0 {
			break
		}
		wanted, rest := split(f.Messages, w.wants)
		if len(wanted) > 0 {
			err = w.send(wanted)
		}
		if err == nil {
			err = f.Remove(rest)
		}
		if err == nil {
			w.done, left, unseen = w.done+len(wanted), left-len(wanted), unseen-int64(len(f.Messages))
			rotating = rotating || len(rest) > 0 && all <= rotate
		}
	}
	return err
}

// takeInOrder is takeFrom for a topic with keys, whose order has to hold however long that takes. Publishers wait while the backlog is
// rotated. The wanted messages are sent before that, because sending is publishing.
func (t *Topic) takeInOrder(w *withdrawal, s Stream) error {
	sent := map[identity]bool{}
	err := w.sendFrom(s.Scan(), func(m *message.Message) { sent[identityOf(m)] = true })
	if len(sent) == 0 {
		return err
	}
	t.publishing.Lock()
	defer t.publishing.Unlock()
	removal := withdrawal{limit: len(sent), wants: func(m *message.Message) bool { return sent[identityOf(m)] }, send: sendNowhere}
	return errors.Join(err, removal.takeFrom(s, math.MaxInt64))
}

func sendNowhere([]message.Message) error { return nil }

// countIn counts the wanted messages of a scan.
func (w *withdrawal) countIn(next Scanner) (n int, err error) {
	for w.limit == 0 || w.done+n < w.limit {
		batch, err := next()
		if err != nil || len(batch) == 0 {
			return n, err
		}
		for i := range batch {
			if w.wants(&batch[i]) {
				n++
			}
		}
	}
	return n, nil
}
