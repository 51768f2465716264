package dispatch

import (
	"slices"
	"time"
)

// Waker is told that it has messages to fetch.
type Waker interface{ Wake() }

// Recipient is a consumer that is connected to this node, or another node that takes messages for
// its consumers. One that has not joined a dispatcher, or has left it, gets nothing.
type Recipient struct {
	waker Waker // nil unless it has joined

	// zone is its distance, from 0 to Zones-1.
	zone int

	// node is the load that another node last reported, plus the messages that it has got since. It
	// is nil for a local consumer.
	node *Load

	// ready is its RDY count. For a node, that is above 0 only while it is asking for messages.
	ready int

	// unanswered counts its messages in flight.
	unanswered int

	// room is how many more messages it may have, within its RDY and any limit. Only update sets it.
	room int

	// granted is how many messages it may fetch now. That is never above room, and 0 exactly if it
	// is not in Dispatcher.holders.
	granted int

	// expected is set if it was woken, or will fetch again by itself, and so needs no wake-up.
	expected bool

	// absent is set if it did not fetch a grant in time. It gets no other until it shows up.
	absent bool

	// awaitsReview is set while it is in Dispatcher.toReview.
	awaitsReview bool

	// isSibling is set if its process also seems to be connected to the node that offers messages.
	isSibling bool

	// expectedSince is when it was woken, or last came for messages. Its time to fetch counts from
	// then.
	expectedSince time.Duration

	// mayHaveEnded is set for a consumer that polls, if it holds nothing and its last poll was empty.
	// It has no connection whose end would show that it is gone.
	mayHaveEnded bool

	// inZone is its entry in Dispatcher.idle or busy, and asHolder that in Dispatcher.holders.
	inZone, asHolder entry

	behaviour
}

// Room returns how many more messages the recipient may have.
func (r *Recipient) Room() int { return r.room }

// Granted returns how many messages the recipient may fetch now.
func (r *Recipient) Granted() int { return r.granted }

// SetMayHaveEnded records whether a consumer that polls has gone away without messages.
func (r *Recipient) SetMayHaveEnded(may bool) { r.mayHaveEnded = may }

// Join adds a consumer in a zone. timeout is the time that it has for a message.
func (d *Dispatcher) Join(r *Recipient, w Waker, zone int, timeout time.Duration) {
	*r = Recipient{waker: w, zone: zone, inZone: entry{recipient: r}, asHolder: entry{recipient: r}}
	r.window.timeout = timeout
	d.consumers++
	d.lastSuccess.forgetIfEnded()
}

// JoinNode adds another node at a distance. It has no room until it reports its load.
func (d *Dispatcher) JoinNode(r *Recipient, w Waker, distance int) {
	*r = Recipient{waker: w, zone: distance, node: &Load{}, asHolder: entry{recipient: r}}
	d.nodes = append(d.nodes, r)
	d.lastSuccess.forgetIfEnded()
}

// Leave removes a recipient that has joined.
func (d *Dispatcher) Leave(r *Recipient) {
	isIt := func(other *Recipient) bool { return other == r }
	r.waker = nil
	d.update(r)
	d.toWake = slices.DeleteFunc(d.toWake, isIt)
	if r.node != nil {
		d.nodes = slices.DeleteFunc(d.nodes, isIt)
	} else {
		d.consumers--
		d.ready -= r.ready
		d.SetSibling(r, false)
		d.forgetSiblings()
	}
}

// Set records a recipient's RDY and the number of its messages in flight.
func (d *Dispatcher) Set(r *Recipient, ready, unanswered int) {
	if r.unanswered == 0 && unanswered > 0 {
		r.busySince = d.now
	}
	d.mustRebalance = d.mustRebalance || ready > r.ready || unanswered < r.unanswered
	if r.node == nil && r.waker != nil {
		d.ready += ready - r.ready
	}
	r.ready, r.unanswered, r.health.older = ready, unanswered, min(r.health.older, unanswered)
	d.update(r)
}

// update recomputes how many more messages a recipient can take, and lowers its grant to at most
// that. It puts a consumer with ungranted room into its zone's idle or busy list, others into none.
func (d *Dispatcher) update(r *Recipient) {
	room := r.ready - r.unanswered
	switch {
	case r.waker == nil || r.absent:
		room = 0
	case r.node != nil && r.ready == 0:
		room = r.node.Room
	}
	room = max(min(room, r.limit(d.now)-r.unanswered), 0)
	if r.node == nil {
		d.room += room - r.room
	}
	r.room = room
	d.addGrant(r, min(room-r.granted, 0))
}

// Fetching records that a recipient has come for messages, and so needs no wake-up. A Dispatch must
// follow, and then Fetched or Sleep.
func (d *Dispatcher) Fetching(r *Recipient, now time.Duration) {
	d.now, r.expected, r.expectedSince = now, true, now
	if r.absent {
		r.absent = false
		d.update(r)
	}
}

// Fetched records that a recipient has used n messages of its grant.
func (d *Dispatcher) Fetched(r *Recipient, n int) { d.addGrant(r, -min(n, r.granted)) }

// Sent adds n of the fetched messages to the load of a node. The others were dropped or held back, as by a filter. The
// node never hears of those, so it would not correct a load that included them.
func (r *Recipient) Sent(n int) {
	if r.node != nil {
		*r.node = r.node.After(n)
	}
}

// Sleep records that a recipient will not come again before it is woken. A Dispatch must follow.
func (d *Dispatcher) Sleep(r *Recipient) {
	r.expected = false
	d.addGrant(r, -r.granted)
}

// Report records the load of another node. It also answers a wake-up of that node. A Dispatch must follow.
func (d *Dispatcher) Report(r *Recipient, l Load, now time.Duration) {
	d.now = now
	if l.Healthy && r.health.isHealthy() {
		d.lastSuccess = success{r, now}
	}
	*r.node, r.absent = l, false
	d.mustRebalance = true
	d.update(r)
	if r.ready == 0 {
		d.Sleep(r)
	}
}

// MayAsk reports whether a node should ask for messages that are left over. It should not while they
// are held back from it.
func (d *Dispatcher) MayAsk(r *Recipient) bool {
	return r.unanswered < r.limit(d.now) && !d.crowd.holding
}
