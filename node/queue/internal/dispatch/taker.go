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
	node  *node // nil for a consumer

	ready      int // its RDY; for a node, above 0 only while it is asking for messages
	unanswered int
	room       int // follows from all other fields: see update
	granted    int // never above room, and 0 exactly if it is not in Dealer.holders

	expected bool          // it was woken, or will fetch again by itself
	absent   bool          // it did not fetch a grant in time, and gets no other until it shows up
	resting  bool          // it is in Dealer.resting
	since    time.Duration // when it was woken, or last came for messages

	inLine, asHolder entry

	pace    pace
	trouble trouble
	window  window
}

// node is what a dealer knows about the consumers of another node.
type node struct {
	load      Load // as last reported, plus the messages that it has got since
	roundTrip time.Duration
}

// Room returns how many more messages the taker may have.
func (t *Taker) Room() int { return t.room }

// Granted returns how many messages the taker may fetch now.
func (t *Taker) Granted() int { return t.granted }

// Join adds a consumer in a zone. timeout is the time that it has for a message.
func (d *Dealer) Join(t *Taker, w Waker, zone int, timeout time.Duration) {
	*t = Taker{waker: w, zone: zone, inLine: entry{taker: t}, asHolder: entry{taker: t}, window: window{timeout: timeout}}
	d.consumers++
}

// JoinNode adds another node at a distance. It has no room until it reports its load.
func (d *Dealer) JoinNode(t *Taker, w Waker, distance int) {
	*t = Taker{waker: w, zone: distance, node: &node{}, asHolder: entry{taker: t}}
	d.nodes = append(d.nodes, t)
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
	}
}

// Set records a taker's RDY and the number of its messages in flight.
func (d *Dealer) Set(t *Taker, ready, unanswered int) {
	if t.unanswered == 0 && unanswered > 0 {
		t.pace.heardAt = d.now // an idle consumer was not silent
	}
	d.anyoneBetter = d.anyoneBetter || ready > t.ready || unanswered < t.unanswered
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
		room = t.node.load.Room
	case t.window.size > 0:
		room = min(room, t.window.size-t.window.overdue-t.unanswered)
	}
	if t.trouble.onProbation {
		room = min(room, t.trouble.allowed(d.now, t.pace.batch)-t.unanswered)
	}
	room = max(room, 0)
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
		t.node.load = t.node.load.After(n)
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
	if t.expected && t.ready == 0 {
		// The estimate rises slowly, because a node that seems far away is rarely asked again.
		t.node.roundTrip = min(now-t.since, t.node.roundTrip+(t.node.roundTrip+time.Millisecond)/4)
	}
	if l.Pace > 0 {
		d.nodePace = l.Pace
	}
	t.node.load, t.absent = l, false
	d.anyoneBetter = true
	d.update(t)
	if t.ready == 0 {
		d.Sleep(t)
	}
}

// Finished records that a taker has finished n messages. The last of them was in flight for took, and its position was the number of
// unanswered messages when it was sent, itself included. Set must follow, as it must after the other kinds of answers.
func (d *Dealer) Finished(t *Taker, n int, took time.Duration, position int, now time.Duration) {
	d.now = now
	t.trouble.succeeded()
	if t.waker == nil {
		return
	}
	d.crowd.finished(took)
	if t.node != nil {
		return
	}
	t.pace.finished(took, position, now)
	t.pace.answered(n, t.unanswered, now)
	t.window.finished(n, took, position, t.ready, now)
	d.pace = t.pace.perMessage
	if t.trouble.isHealthy() {
		d.witness = witness{t, now}
	}
}

// Requeued records that a taker has failed a message.
func (d *Dealer) Requeued(t *Taker, now time.Duration) {
	t.pace.answered(1, t.unanswered, now)
	d.failed(t, now, now)
	t.trouble.older = t.unanswered // not after a timeout, because then the others will probably time out too
}

// TimedOut records that a message has timed out at a taker, which had it since the given time.
func (d *Dealer) TimedOut(t *Taker, since, now time.Duration) {
	if t.node == nil { // the other node limits its own consumers
		t.window.timedOut(t.unanswered, t.pace.perMessage, now)
	}
	d.failed(t, since, now)
}

// AnsweredLate records that a consumer has answered a message that was no longer in flight to it.
func (d *Dealer) AnsweredLate(t *Taker, now time.Duration) {
	d.now = now
	if t.window.timeouts+t.window.overdue > 0 {
		t.pace.heardAt = now
		t.window.answeredLate(t.unanswered, t.pace.perMessage, now)
	}
}

func (d *Dealer) failed(t *Taker, since, now time.Duration) {
	d.now = now
	if t.waker == nil {
		return
	}
	t.trouble.failed(since, now, d.othersSucceed(t))
	d.checkBy(t.nextChange(now))
	if !t.resting {
		t.resting, d.resting = true, append(d.resting, t)
	}
}

// nextChange returns when the taker's load may change next without an answer, or Never.
func (t *Taker) nextChange(now time.Duration) time.Duration {
	next := Never
	if t.trouble.until > now {
		next = t.trouble.until
	}
	if t.trouble.onProbation {
		next = min(next, now+reviewGap)
	}
	if t.window.overdue > 0 {
		next = min(next, t.window.forgetAt)
	}
	return next
}

// MayAsk reports whether a node should ask for messages that are left over. It should not while they are held back from it.
func (d *Dealer) MayAsk(t *Taker) bool {
	isResting := t.trouble.onProbation && t.trouble.allowed(d.now, 0) <= t.unanswered
	return !isResting && !d.crowd.holding
}
