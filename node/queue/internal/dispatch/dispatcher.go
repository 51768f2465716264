// Package dispatch decides which consumer gets a channel's next message, and from which node. It knows neither messages nor networks, and
// reads no clock: times are durations since the start of the channel.
//
// Three rules choose between recipients (choose.go). A wrong guess here costs a little order:
//
//   - An idle consumer comes first, and then the one with the fewest unanswered messages. Equal ones take turns, and so
//     do consumers that collect batches.
//   - A consumer counts as busier while it is slower than usual, or fails (judge.go, baseline.go).
//   - A message stays on its node while a consumer there has a free handler (handlers.go). Otherwise another node
//     competes with the load that it last reported, and must win by a margin. It comes last if it only leads to the same
//     workers (siblings.go).
//
// Three rules withhold messages from a recipient with room. Each ends by itself, and Dispatcher.Withheld names it:
//
//   - One that keeps failing while another succeeds is on probation (health.go).
//   - One that holds more than it can answer in time gets fewer at once (window.go).
//   - On a topic with very many nodes, a large burst waits a moment for those that are no recipients yet (crowd.go).
//
// Package relay has a test that compares all this with plain NSQ.
//
// turns.go has the other half: when a node with a backlog of its own takes messages of another.
package dispatch

import (
	"math"
	"slices"
	"time"
)

const (
	// Zones is the number of distances: the same zone, the same region, and farther.
	Zones = 3

	// Never is a time that does not come, and a wait without end.
	Never = time.Duration(math.MaxInt64)

	// maxCompared bounds the busy consumers that compete for one message. They compete in rotation, so thousands cost no more than these.
	maxCompared = 16

	// A recipient that has not fetched its share after these times is passed over until it shows up. It may be stuck in a write to a dead peer.
	consumerTimeout = 50 * time.Millisecond
	nearTimeout     = time.Second // if only consumers in a farther zone could take its place
	nodeTimeout     = 200 * time.Millisecond

	checkGap = 10 * time.Millisecond // between two checks, each of which may visit many recipients
)

// Dispatcher distributes a channel's messages to its recipients. It grants each a number of messages, and wakes it to fetch them. The channel's lock guards it, and
// the zero value is ready.
//
// No wake-up is lost: a recipient with a grant is always expected, which means that it was woken or will come again by itself.
type Dispatcher struct {
	idle, busy [Zones]list // the consumers with room beyond their grants
	holders    list        // the recipients with grants, the oldest first
	consumers  int
	nodes      []*Recipient
	toReview   []*Recipient // the consumers and nodes whose load changes at a set time
	toWake     []*Recipient

	supply         Supply // at the last Dispatch
	ready, room    int    // of all consumers
	granted        int    // to all recipients
	grantedToNodes int    // to nodes
	siblings       int32  // among the consumers
	mustRebalance  bool   // a load has fallen or was reported since the last Dispatch, so the grants may be with the wrong recipients

	now, checkAt time.Duration // checkAt is 0 if no check is due
	baseline     baseline
	lastSuccess  success
	crowd        crowd
}

// Supply is the number of messages that can be delivered now.
type Supply struct {
	Own      int // may go to other nodes
	Relayed  int // may not, because a message is relayed once
	Reserved int // room of the consumers that stays empty for relayed messages on their way
}

// Dispatch grants the messages that nobody has been granted yet. The caller must then wake the recipients that Wakers returns, and call Check at
// the time that CheckAt returns.
func (d *Dispatcher) Dispatch(s Supply, now time.Duration) {
	d.now, d.supply, d.crowd.holding = now, s, false
	if s.Own+s.Relayed+d.granted == 0 { // as after most fetches and answers
		return
	}
	switch {
	case d.Ungranted() < 0 || d.grantedToNodes > s.Own:
		d.revoke(d.holders.count)
	case d.mustRebalance && d.recipients() > 1:
		d.revoke(maxCompared)
	}
	d.mustRebalance = false
	for d.Ungranted() > 0 {
		room := d.Room() - s.Reserved
		onlyOwnLeft := d.granted-d.grantedToNodes >= s.Relayed
		r, wait := d.choose(room > 0, d.grantedToNodes < s.Own, !onlyOwnLeft)
		mayQueue := r != nil && !r.handlers.mayHaveMore()
		if r == nil || (onlyOwnLeft && mayQueue && d.crowd.holdsBack(d.Ungranted(), wait, d.baseline.took, now)) {
			break
		}
		n := d.portion(r, wait, d.Ungranted())
		if r.node != nil {
			n = min(n, s.Own-d.grantedToNodes)
		} else {
			n = min(n, room)
		}
		d.grant(r, n)
	}
	if d.holders.count > 0 && d.recipients() > 1 {
		d.checkBy(now + consumerTimeout)
	}
	if d.crowd.holding {
		d.checkBy(d.crowd.holdsUntil)
	}
}

func (d *Dispatcher) recipients() int { return d.consumers + len(d.nodes) }

// Ungranted returns how many messages the last Dispatch has granted to nobody.
func (d *Dispatcher) Ungranted() int { return d.supply.Own + d.supply.Relayed - d.granted }

// Room returns for how many messages the consumers have room beyond their grants.
func (d *Dispatcher) Room() int { return d.room - (d.granted - d.grantedToNodes) }

// AllRoom returns for how many messages the consumers have room, granted or not.
func (d *Dispatcher) AllRoom() int { return d.room }

// Demand returns for how many messages the consumers have room, plus those that nodes are asking for.
func (d *Dispatcher) Demand() int {
	sum := d.room
	for _, r := range d.nodes {
		if r.ready > 0 {
			sum += r.room
		}
	}
	return sum
}

// HasRelayed reports whether another node holds messages.
func (d *Dispatcher) HasRelayed() bool {
	return slices.ContainsFunc(d.nodes, func(r *Recipient) bool { return r.unanswered > 0 })
}

func (d *Dispatcher) grant(r *Recipient, n int) {
	if r.granted == 0 {
		d.holders.append(&r.asHolder)
	}
	if !r.expected {
		r.expected, r.expectedSince, d.toWake = true, d.now, append(d.toWake, r)
	}
	r.inZone.remove() // so that it goes to the end
	d.addGrant(r, n)
}

// addGrant raises or lowers a recipient's grant.
func (d *Dispatcher) addGrant(r *Recipient, n int) {
	r.granted += n
	d.granted += n
	if r.node != nil {
		d.grantedToNodes += n
	}
	if r.granted == 0 {
		r.asHolder.remove()
	}
	d.updateList(r)
}

// revoke takes back the grants of the n recipients that have had them longest.
func (d *Dispatcher) revoke(n int) {
	for range min(n, d.holders.count) {
		r := d.holders.first()
		d.addGrant(r, -r.granted)
	}
}

// updateList puts a consumer into the list that fits its load, or into none. It keeps its position if that list is the same.
func (d *Dispatcher) updateList(r *Recipient) {
	var want *list
	switch {
	case r.node != nil || r.room <= r.granted:
	case r.isIdle(d.now):
		want = &d.idle[r.zone]
	default:
		want = &d.busy[r.zone]
	}
	if r.inZone.list != want {
		r.inZone.remove()
		if want != nil {
			want.append(&r.inZone)
		}
	}
}

// Wakers appends the recipients that must be woken to fetch their grants. It returns each only once.
func (d *Dispatcher) Wakers(into []Waker) []Waker {
	for _, r := range d.toWake {
		into = append(into, r.waker)
	}
	clear(d.toWake)
	d.toWake = d.toWake[:0]
	return into
}

// CheckAt returns when Check must be called next, or Never.
func (d *Dispatcher) CheckAt() time.Duration {
	if d.checkAt == 0 {
		return Never
	}
	return d.checkAt
}

func (d *Dispatcher) checkBy(at time.Duration) {
	d.checkAt = min(d.CheckAt(), max(at, d.now+checkGap))
}

// Check passes over the recipients that have not fetched their grants in time, and ends the penalties that are over. A Dispatch must follow.
func (d *Dispatcher) Check(now time.Duration) {
	if now < d.CheckAt() {
		return
	}
	d.now, d.checkAt = now, 0
	for _, r := range slices.Collect(d.holders.upTo(d.holders.count)) {
		if now-r.expectedSince >= d.fetchTimeout(r) && d.hasSubstitute(r) {
			r.absent = true
			d.update(r)
		}
	}
	d.toReview = slices.DeleteFunc(d.toReview, func(r *Recipient) bool {
		r.review(now)
		d.update(r)
		next := r.nextChange(now)
		if r.awaitsReview = next != Never; r.awaitsReview {
			d.checkBy(next)
		}
		return !r.awaitsReview
	})
}

// hasSubstitute reports whether another recipient might take the grant of r.
func (d *Dispatcher) hasSubstitute(r *Recipient) bool {
	return r.node != nil || d.room > r.room || (d.supply.Own > 0 && slices.ContainsFunc(d.nodes, func(other *Recipient) bool { return other.room > 0 }))
}

// fetchTimeout returns how long a recipient has to fetch its grant.
func (d *Dispatcher) fetchTimeout(r *Recipient) time.Duration {
	switch {
	case r.node != nil:
		return nodeTimeout
	case r.zone < Zones-1 && d.idle[r.zone].count+d.busy[r.zone].count <= 1: // it may only be waiting for the CPU
		return nearTimeout
	}
	return consumerTimeout
}
