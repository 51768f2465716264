package dispatch

import (
	"slices"
	"time"
)

// Waker is told that it has messages to fetch.
type Waker interface{ Wake() }

// Taker is a consumer that is connected to this node, or another node that takes messages for its consumers. One that has not joined a
// dealer, or has left it, gets nothing.
type Taker struct {
	waker Waker // nil unless it has joined
	zone  int
	node  *Load // as the node last reported it, plus the messages that it has got since; nil for a consumer

	ready      int // its RDY; for a node, above 0 only while it is asking for messages
	unanswered int
	room       int // follows from all other fields: see update
	granted    int // never above room, and 0 exactly if it is not in Dealer.holders

	expected bool          // it was woken, or will fetch again by itself
	absent   bool          // it did not fetch a grant in time, and gets no other until it shows up
	resting  bool          // it is in Dealer.resting
	isTwin   bool          // it counts in Dealer.twins
	since    time.Duration // when it was woken, or last came for messages

	// mayHaveEnded is set for a consumer that polls, if it holds nothing and its last poll was empty.
	// It has no connection whose end would show that it is gone.
	mayHaveEnded bool

	inLine, asHolder entry

	record
}

// Room returns how many more messages the taker may have.
func (t *Taker) Room() int { return t.room }

// Granted returns how many messages the taker may fetch now.
func (t *Taker) Granted() int { return t.granted }

// SetMayHaveEnded records whether a consumer that polls has gone away without messages.
func (t *Taker) SetMayHaveEnded(may bool) { t.mayHaveEnded = may }

// Join adds a consumer in a zone. timeout is the time that it has for a message.
func (d *Dealer) Join(t *Taker, w Waker, zone int, timeout time.Duration) {
	*t = Taker{waker: w, zone: zone, inLine: entry{taker: t}, asHolder: entry{taker: t}}
	t.window.timeout = timeout
	d.consumers++
	d.witness.forgetIfEnded()
}

// JoinNode adds another node at a distance. It has no room until it reports its load.
func (d *Dealer) JoinNode(t *Taker, w Waker, distance int) {
	*t = Taker{waker: w, zone: distance, node: &Load{}, asHolder: entry{taker: t}}
	d.nodes = append(d.nodes, t)
	d.witness.forgetIfEnded()
}

// Leave removes a taker that has joined.
func (d *Dealer) Leave(t *Taker) {
	isIt := func(other *Taker) bool { return other == t }
	t.waker = nil
	d.update(t)
	d.toWake = slices.DeleteFunc(d.toWake, isIt)
	if t.node != nil {
		d.nodes = slices.DeleteFunc(d.nodes, isIt)
	} else {
		d.consumers--
		d.ready -= t.ready
		d.SetTwin(t, false)
		d.forgetTwins()
	}
}

// Set records a taker's RDY and the number of its messages in flight.
func (d *Dealer) Set(t *Taker, ready, unanswered int) {
	if t.unanswered == 0 && unanswered > 0 {
		t.busySince = d.now
	}
	d.anyoneBetter = d.anyoneBetter || ready > t.ready || unanswered < t.unanswered
	if t.node == nil && t.waker != nil {
		d.ready += ready - t.ready
	}
	t.ready, t.unanswered, t.trouble.older = ready, unanswered, min(t.trouble.older, unanswered)
	d.update(t)
}

// update derives a taker's room, and fits its grant and its place to that.
func (d *Dealer) update(t *Taker) {
	room := t.ready - t.unanswered
	switch {
	case t.waker == nil || t.absent:
		room = 0
	case t.node != nil && t.ready == 0:
		room = t.node.Room
	}
	room = max(min(room, t.limit(d.now)-t.unanswered), 0)
	if t.node == nil {
		d.room += room - t.room
	}
	t.room = room
	d.addGrant(t, min(room-t.granted, 0))
}

// Fetching records that a taker has come for messages, and so needs no wake-up. A Deal must follow, and then Fetched or Sleep.
func (d *Dealer) Fetching(t *Taker, now time.Duration) {
	d.now, t.expected, t.since = now, true, now
	if t.absent {
		t.absent = false
		d.update(t)
	}
}

// Fetched records that a taker has used n messages of its grant.
func (d *Dealer) Fetched(t *Taker, n int) {
	if t.node != nil {
		*t.node = t.node.After(n)
	}
	d.addGrant(t, -min(n, t.granted))
}

// Sleep records that a taker will not come again before it is woken. A Deal must follow.
func (d *Dealer) Sleep(t *Taker) {
	t.expected = false
	d.addGrant(t, -t.granted)
}

// Report records the load of another node. It also answers a wake-up of that node. A Deal must follow.
func (d *Dealer) Report(t *Taker, l Load, now time.Duration) {
	d.now = now
	if l.Healthy && t.trouble.isHealthy() {
		d.witness = witness{t, now}
	}
	*t.node, t.absent = l, false
	d.anyoneBetter = true
	d.update(t)
	if t.ready == 0 {
		d.Sleep(t)
	}
}

// MayAsk reports whether a node should ask for messages that are left over. It should not while they are held back from it.
func (d *Dealer) MayAsk(t *Taker) bool {
	return t.unanswered < t.limit(d.now) && !d.crowd.holding
}
