// Package dispatch decides which consumer gets a channel's next message, and from which node. It knows neither messages nor networks, and
// reads no clock: times are durations since the start of the channel.
//
// A message goes where it is expected to start soonest:
//
//   - A consumer that is free comes first. Several take turns.
//   - Among busy consumers, the wait is estimated from their unanswered messages, their pace, and their silence (load.go, pace.go).
//   - Another node competes with the load that it last reported, and must win by a margin. So an even load stays local.
//   - A consumer that fails its messages counts as busy (trouble.go), and one that answers too late gets fewer at once (window.go).
//
// Nothing is held back from a healthy consumer with room, except for a moment while another one fetches its share.
//
// turns.go has the other half: when a node with a backlog of its own takes messages of another.
package dispatch

import (
	"cmp"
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

	// Consumers with a pace below quickPace work off a queue sooner than another node could help, unless they stall for quickMargin.
	quickPace   = time.Millisecond
	quickMargin = 20 * time.Millisecond

	// A portion adds this fraction to the wait at a busy taker, or minPortion, so that quick consumers get large ones.
	portionDivisor = 4
	minPortion     = 20 * time.Millisecond

	nodeMargin = time.Millisecond // by which another node must win, and as much again for each step of distance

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
	free, busy [Zones]line // the consumers with room beyond their grants
	holders    line        // the takers with grants, the oldest first
	consumers  int
	nodes      []*Taker
	resting    []*Taker // the consumers and nodes whose load changes at a set time
	toWake     []*Taker

	supply       Supply // at the last Deal
	room         int    // of all consumers
	granted      int    // to all takers
	grantedAway  int    // to nodes
	anyoneBetter bool   // a load has fallen or was reported since the last Deal, so the grants may be with the wrong takers

	now, checkAt time.Duration // checkAt is 0 if no check is due
	pace         time.Duration // of the consumer that answered last; 0 before the first
	nodePace     time.Duration // the last that a node has reported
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
		t, wait := d.choose(room > 0, d.grantedAway < s.Own)
		onlyOwnLeft := d.granted-d.grantedAway >= s.Relayed
		if t == nil || (onlyOwnLeft && d.crowd.holdsBack(d.Left(), wait, now)) {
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

// choose returns the taker at which the next message would start soonest, and how long it would wait there.
func (d *Dealer) choose(ofConsumers, ofNodes bool) (best *Taker, wait time.Duration) {
	wait, zone := Never, Zones-1
	if ofConsumers {
		for z := 0; z < Zones && best == nil; z++ { // a nearer zone comes first as long as it has room, as with a stock nsqd
			best, wait = d.bestOf(z)
			zone = z
		}
	}
	if wait == 0 || !ofNodes {
		return best, wait
	}
	pace := d.pace
	if best != nil {
		pace = best.pace.perMessage
	}
	isQuick, isFull, lowest := d.consumers > 0 && pace > 0 && pace < quickPace, best == nil, wait
	for _, t := range d.nodes {
		isAsking := t.ready > 0
		switch {
		case t.room <= t.granted || t.zone > zone:
		case isFull && isQuick && !isAsking: // the consumers here will have room again in a moment
		default:
			itsWait := t.node.load.wait(t.granted, d.usualPace())
			if cost := itsWait + d.margin(t, isQuick); cost < lowest {
				best, wait, lowest = t, itsWait, cost
			}
		}
	}
	return best, wait
}

// margin returns by how much a node must beat the consumers here. It pays for the way there and back, and for loads that only seem to differ.
func (d *Dealer) margin(t *Taker, isQuick bool) time.Duration {
	margin := nodeMargin*time.Duration(1+t.zone) + t.node.load.wait(0, d.usualPace())/2
	if t.ready == 0 { // a node that is asking has come most of the way, and must not lose to an equal one that has yet to be asked
		margin += nodeMargin + t.node.roundTrip*3/2
	}
	if isQuick {
		margin += quickMargin
	}
	return margin
}

// bestOf returns the consumer of a zone at which the next message would start soonest, and the wait there.
func (d *Dealer) bestOf(zone int) (best *Taker, wait time.Duration) {
	for t := d.free[zone].first(); t != nil; t = d.free[zone].first() {
		if t.free(d.now) > t.granted {
			return t, 0
		}
		d.place(t) // its silence has ended its freedom
	}
	wait = Never
	for t := range d.busy[zone].upTo(compared) {
		if w := t.load(d.now).wait(t.granted, d.usualPace()); w < wait {
			best, wait = t, w
		}
	}
	return best, wait
}

// usualPace returns the pace to assume for a consumer that has not answered yet.
func (d *Dealer) usualPace() time.Duration {
	switch {
	case d.pace > 0:
		return d.pace
	case d.nodePace > 0:
		return d.nodePace
	}
	return unknownPace
}

// portion returns how many of the remaining messages the chosen taker gets before all are compared again. The portions shrink with the
// rest, so a large batch is dealt evenly in few steps. One adds little to the wait at its taker, which may be much slower than the others.
func (d *Dealer) portion(t *Taker, wait time.Duration, left int) int {
	n, takers := t.room-t.granted, d.takers()
	if takers == 1 || (len(d.nodes) == 0 && left >= d.Room()) { // there is nothing to share
		return min(n, left)
	}
	l := t.load(d.now)
	if l.Free > t.granted {
		n = min(n, l.Free-t.granted)
	} else {
		each := int64(max(wait/portionDivisor, minPortion) / cmp.Or(l.Pace, d.usualPace()))
		n = min(n, int(min(max(each, 1), int64(n)))*max(l.Consumers, 1))
	}
	return min(n, max(left/(2*takers), 1))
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
	case t.free(d.now) > t.granted:
		want = &d.free[t.zone]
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
		t.window.forgetOverdue(now)
		t.trouble.onProbation = t.trouble.onProbation && t.waker != nil && d.othersSucceed(t)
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
		return nodeTimeout + 2*t.node.roundTrip
	case t.zone < Zones-1 && d.free[t.zone].count+d.busy[t.zone].count <= 1: // it may only be waiting for the CPU
		return nearTimeout
	}
	return consumerTimeout
}
