// Package dispatch decides which consumer gets a channel's next message, and from which node. It knows neither messages nor networks, and
// reads no clock: times are durations since the start of the channel.
//
// Three rules choose between takers (choose.go). A wrong guess here costs a little order:
//
//   - An idle consumer comes first, and then the one with the fewest unanswered messages. Equal ones take turns, and so
//     do consumers that collect batches.
//   - A consumer counts as busier while it is slower than usual, or fails (judge.go, usual.go).
//   - A message stays on its node while a consumer there has a free handler (handlers.go). Otherwise another node
//     competes with the load that it last reported, and must win by a margin. It comes last if it only leads to the same
//     workers (twins.go).
//
// Three rules withhold messages from a taker with room. Each ends by itself, and Dealer.Withheld names it:
//
//   - One that keeps failing while another succeeds is on probation (trouble.go).
//   - One that holds more than it can answer in time gets fewer at once (window.go).
//   - On a topic with very many nodes, a large burst waits a moment for those that are no takers yet (crowd.go).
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

	// compared bounds the busy consumers that compete for one message. They compete in rotation, so thousands cost no more than these.
	compared = 16

	// A taker that has not fetched its share after these times is passed over until it shows up. It may be stuck in a write to a dead peer.
	consumerTimeout = 50 * time.Millisecond
	nearTimeout     = time.Second // if only consumers in a farther zone could take its place
	nodeTimeout     = 200 * time.Millisecond

	checkGap = 10 * time.Millisecond // between two checks, each of which may visit many takers
)

// Dealer deals a channel's messages to its takers. It grants each a number of messages, and wakes it to fetch them. Its owner guards it, and
// the zero value is ready.
//
// No wake-up is lost: a taker with a grant is always expected, which means that it was woken or will come again by itself.
type Dealer struct {
	idle, busy [Zones]line // the consumers with room beyond their grants
	holders    line        // the takers with grants, the oldest first
	consumers  int
	nodes      []*Taker
	resting    []*Taker // the consumers and nodes whose load changes at a set time
	toWake     []*Taker

	supply       Supply // at the last Deal
	ready, room  int    // of all consumers
	granted      int    // to all takers
	grantedAway  int    // to nodes
	twins        int32  // among the consumers
	anyoneBetter bool   // a load has fallen or was reported since the last Deal, so the grants may be with the wrong takers

	now, checkAt time.Duration // checkAt is 0 if no check is due
	usual        usual
	witness      witness
	crowd        crowd
}

// Supply is the number of messages that can be delivered now.
type Supply struct {
	Own      int // may go to other nodes
	Relayed  int // may not, because a message is relayed once
	Reserved int // room of the consumers that stays empty for relayed messages on their way
}

// Deal grants the messages that nobody has been granted yet. The caller must then wake the takers that Wakers returns, and call Check at
// the time that CheckAt returns.
func (d *Dealer) Deal(s Supply, now time.Duration) {
	d.now, d.supply, d.crowd.holding = now, s, false
	if s.Own+s.Relayed+d.granted == 0 { // as after most fetches and answers
		return
	}
	switch {
	case d.Left() < 0 || d.grantedAway > s.Own:
		d.revoke(d.holders.count)
	case d.anyoneBetter && d.takers() > 1:
		d.revoke(compared)
	}
	d.anyoneBetter = false
	for d.Left() > 0 {
		room := d.Room() - s.Reserved
		onlyOwnLeft := d.granted-d.grantedAway >= s.Relayed
		t, wait := d.choose(room > 0, d.grantedAway < s.Own, !onlyOwnLeft)
		mayQueue := t != nil && !t.handlers.mayHaveMore()
		if t == nil || (onlyOwnLeft && mayQueue && d.crowd.holdsBack(d.Left(), wait, d.usual.took, now)) {
			break
		}
		n := d.portion(t, wait, d.Left())
		if t.node != nil {
			n = min(n, s.Own-d.grantedAway)
		} else {
			n = min(n, room)
		}
		d.grant(t, n)
	}
	if d.holders.count > 0 && d.takers() > 1 {
		d.checkBy(now + consumerTimeout)
	}
	if d.crowd.holding {
		d.checkBy(d.crowd.holdsUntil)
	}
}

func (d *Dealer) takers() int { return d.consumers + len(d.nodes) }

// Left returns how many messages the last Deal has granted to nobody.
func (d *Dealer) Left() int { return d.supply.Own + d.supply.Relayed - d.granted }

// Room returns for how many messages the consumers have room beyond their grants.
func (d *Dealer) Room() int { return d.room - (d.granted - d.grantedAway) }

// AllRoom returns for how many messages the consumers have room, granted or not.
func (d *Dealer) AllRoom() int { return d.room }

// Demand returns for how many messages the consumers have room, plus those that nodes are asking for.
func (d *Dealer) Demand() int {
	sum := d.room
	for _, t := range d.nodes {
		if t.ready > 0 {
			sum += t.room
		}
	}
	return sum
}

// HasLent reports whether another node holds messages.
func (d *Dealer) HasLent() bool {
	return slices.ContainsFunc(d.nodes, func(t *Taker) bool { return t.unanswered > 0 })
}

func (d *Dealer) grant(t *Taker, n int) {
	if t.granted == 0 {
		d.holders.append(&t.asHolder)
	}
	if !t.expected {
		t.expected, t.since, d.toWake = true, d.now, append(d.toWake, t)
	}
	t.inLine.remove() // so that it goes to the end
	d.addGrant(t, n)
}

// addGrant raises or lowers a taker's grant.
func (d *Dealer) addGrant(t *Taker, n int) {
	t.granted += n
	d.granted += n
	if t.node != nil {
		d.grantedAway += n
	}
	if t.granted == 0 {
		t.asHolder.remove()
	}
	d.place(t)
}

// revoke takes back the grants of the n takers that have had them longest.
func (d *Dealer) revoke(n int) {
	for range min(n, d.holders.count) {
		t := d.holders.first()
		d.addGrant(t, -t.granted)
	}
}

// place puts a consumer into the line that fits its load, or into none. It keeps its position if that line is the same.
func (d *Dealer) place(t *Taker) {
	var want *line
	switch {
	case t.node != nil || t.room <= t.granted:
	case t.isIdle(d.now):
		want = &d.idle[t.zone]
	default:
		want = &d.busy[t.zone]
	}
	if t.inLine.line != want {
		t.inLine.remove()
		if want != nil {
			want.append(&t.inLine)
		}
	}
}

// Wakers appends the takers that must be woken to fetch their grants. It returns each only once.
func (d *Dealer) Wakers(into []Waker) []Waker {
	for _, t := range d.toWake {
		into = append(into, t.waker)
	}
	clear(d.toWake)
	d.toWake = d.toWake[:0]
	return into
}

// CheckAt returns when Check must be called next, or Never.
func (d *Dealer) CheckAt() time.Duration {
	if d.checkAt == 0 {
		return Never
	}
	return d.checkAt
}

func (d *Dealer) checkBy(at time.Duration) {
	d.checkAt = min(d.CheckAt(), max(at, d.now+checkGap))
}

// Check passes over the takers that have not fetched their grants in time, and ends the rests that are over. A Deal must follow.
func (d *Dealer) Check(now time.Duration) {
	if now < d.CheckAt() {
		return
	}
	d.now, d.checkAt = now, 0
	for _, t := range slices.Collect(d.holders.upTo(d.holders.count)) {
		if now-t.since >= d.fetchTimeout(t) && d.hasSubstitute(t) {
			t.absent = true
			d.update(t)
		}
	}
	d.resting = slices.DeleteFunc(d.resting, func(t *Taker) bool {
		t.review(now)
		d.update(t)
		next := t.nextChange(now)
		if t.resting = next != Never; t.resting {
			d.checkBy(next)
		}
		return !t.resting
	})
}

// hasSubstitute reports whether another taker might take the grant of t.
func (d *Dealer) hasSubstitute(t *Taker) bool {
	return t.node != nil || d.room > t.room || (d.supply.Own > 0 && slices.ContainsFunc(d.nodes, func(other *Taker) bool { return other.room > 0 }))
}

// fetchTimeout returns how long a taker has to fetch its grant.
func (d *Dealer) fetchTimeout(t *Taker) time.Duration {
	switch {
	case t.node != nil:
		return nodeTimeout
	case t.zone < Zones-1 && d.idle[t.zone].count+d.busy[t.zone].count <= 1: // it may only be waiting for the CPU
		return nearTimeout
	}
	return consumerTimeout
}
