// Package dispatch decides which consumer gets a channel's next message, and from which node. It
// knows neither messages nor networks, and reads no clock: times are durations since the start of
// the channel.
//
// A recipient is a local consumer, or another node on behalf of its consumers. A grant is a number
// of messages that it may fetch.
//
// Three rules choose between recipients (choose.go). A wrong guess here costs a little order:
//
//   - An idle consumer comes first, and then the one with the fewest unanswered messages. Equal ones
//     take turns, and so do consumers that collect batches.
//   - A consumer counts as busier while it is slower than usual, or fails (judge.go, baseline.go).
//   - A message stays on its node while a consumer there has a free handler (handlers.go). Otherwise
//     another node competes with the load that it last reported, and must win by a margin. It comes
//     last if it only leads to the same workers (siblings.go).
//
// Three rules withhold messages from a recipient with room. Each ends by itself, and
// Dispatcher.Withheld names it:
//
//   - One that keeps failing while another succeeds is on probation (health.go).
//   - One that holds more than it can answer in time gets fewer at once (window.go).
//   - On a topic with very many nodes, a large burst waits a moment for those that are no recipients
//     yet (crowd.go).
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

	// maxCompared bounds the busy consumers that compete for one message. They compete in rotation,
	// so thousands cost no more than these. With fewer, the least busy one is missed more often.
	maxCompared = 16

	// consumerTimeout is how long a consumer has to fetch its grant, before it is passed over until
	// it shows up. It may be stuck in a write to a dead peer. A shorter time passes over those that
	// only wait for the CPU; a longer one delays the granted messages.
	consumerTimeout = 50 * time.Millisecond

	// nearTimeout replaces it if only consumers in a farther zone could take over, since that
	// traffic costs money.
	nearTimeout = time.Second

	// nodeTimeout replaces it for another node, which needs a round trip.
	nodeTimeout = 200 * time.Millisecond

	// checkGap is the least time between two checks. Each may visit many recipients, so a shorter
	// gap costs CPU; a longer one ends penalties late.
	checkGap = 10 * time.Millisecond
)

// Dispatcher distributes a channel's messages to its recipients. It grants each a number of
// messages, and wakes it to fetch them. The channel's lock guards it, and the zero value is ready.
//
// No wake-up is lost: a recipient with a grant is always expected, which means that it was woken or
// will come again by itself.
type Dispatcher struct {
	// idle and busy list, for each zone, the consumers with room beyond their grants. Each goes to
	// the end when it gets a grant, so equal ones take turns.
	idle, busy [Zones]list

	// holders lists the recipients that have grants, the oldest first.
	holders list

	// consumers counts the local recipients, and nodes lists the others.
	consumers int
	nodes     []*Recipient

	// toReview lists the recipients whose limit or load changes with time alone, for Check.
	toReview []*Recipient

	// toWake lists the recipients that the next call of Wakers returns.
	toWake []*Recipient

	// supply is the argument of the last Dispatch.
	supply Supply

	// ready is the sum of the local consumers' RDY counts, and room is how many more messages they
	// may have together, granted or not.
	ready, room int

	// granted is the sum of all grants, and grantedToNodes the part that other nodes have.
	granted        int
	grantedToNodes int

	// siblings counts the local consumers whose process also seems to be connected to the node that
	// offers messages.
	siblings int32

	// mustRebalance is set if a load has fallen or was reported since the last Dispatch, so that the
	// grants may be with the wrong recipients.
	mustRebalance bool

	// now is the latest time that a caller has passed in. checkAt is when Check is due, or 0 if it
	// is not.
	now, checkAt time.Duration

	// baseline averages the latest answers of all consumers, as the scale for each one's load.
	baseline baseline

	// lastSuccess is the latest sign that a healthy recipient finishes messages, so that another's
	// failures can be blamed on that recipient and not on the messages.
	lastSuccess success

	// crowd holds bursts back for nodes that may have consumers and have not subscribed yet.
	crowd crowd
}

// Supply is the number of messages that can be delivered now.
type Supply struct {
	// Own counts this node's messages, which may go to any recipient.
	Own int

	// Relayed counts those of other nodes. They go only to local consumers, because a message is
	// relayed once.
	Relayed int

	// Reserved is the room of the consumers that stays empty for relayed messages on their way.
	Reserved int
}

// Dispatch grants the messages that nobody has been granted yet. The caller must then wake the
// recipients that Wakers returns, and call Check at the time that CheckAt returns.
func (d *Dispatcher) Dispatch(s Supply, now time.Duration) {
	d.now, d.supply, d.crowd.holding = now, s, false
	if s.Own+s.Relayed+d.granted == 0 { // as after most fetches and answers
		return
	}
	switch {
	case d.Ungranted() < 0 || d.grantedToNodes > s.Own: // messages have gone since they were granted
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

// HasRelayed reports whether any of this channel's messages is in flight to another node.
func (d *Dispatcher) HasRelayed() bool {
	return slices.ContainsFunc(d.nodes, func(r *Recipient) bool { return r.unanswered > 0 })
}

// grant lets a recipient fetch n more messages, and arranges its wake-up unless it is expected
// anyway.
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

// updateList puts a consumer into the list that fits its load, or into none. It keeps its position
// if that list is the same.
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

// HasNothingToCheck reports whether Check would find no recipient to pass over or to review. While
// that holds and no message waits, the caller may put Check off until just before the next Dispatch.
func (d *Dispatcher) HasNothingToCheck() bool { return d.holders.count == 0 && len(d.toReview) == 0 }

// checkBy makes a Check due at the given time at the latest, but not within checkGap.
func (d *Dispatcher) checkBy(at time.Duration) {
	d.checkAt = min(d.CheckAt(), max(at, d.now+checkGap))
}

// Check passes over the recipients that have not fetched their grants in time, and ends the
// penalties that are over. A Dispatch must follow.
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
