package dispatch

import "time"

const (
	// Consumers with jobs below quickJob work off a queue sooner than another node could help, unless they stall for
	// quickMargin.
	quickJob    = time.Millisecond
	quickMargin = 20 * time.Millisecond

	nodeMargin = time.Millisecond // by which another node must win, and as much again for each step of distance

	// A portion adds this fraction to the wait at a busy taker, or minPortion, so that quick consumers get large ones.
	portionDivisor = 4
	minPortion     = 20 * time.Millisecond
)

// choose returns the taker that gets the next message, and how long it would wait there.
func (d *Dealer) choose(ofConsumers, ofNodes, isRelayed bool) (best *Taker, wait time.Duration) {
	if ofConsumers && isRelayed && d.hasTwinsAndOthers() {
		if t := d.freeBesideTwins(); t != nil {
			return t, 0
		}
	}
	wait = Never
	for zone := 0; ofConsumers && best == nil && zone < Zones; zone++ {
		best, wait = d.bestOf(zone) // a nearer zone comes first as long as it has room, as with a stock nsqd
	}
	if wait == 0 || !ofNodes || len(d.nodes) == 0 {
		return best, wait
	}
	here, isFull := best, best == nil
	farthest, lowest := Zones-1, wait
	if !isFull {
		farthest, lowest = d.toBeat(best, wait)
	}
	isQuick := d.consumers > 0 && d.usual.isQuick()
	for _, t := range d.nodes {
		isAsking := t.ready > 0
		switch {
		case t.room <= t.granted || t.zone > farthest:
		case t.node.OnlyTwins && !isFull && !d.needsHelp(here):
		case isFull && isQuick && !isAsking: // the consumers here will have room again in a moment
		default:
			l := d.load(t)
			if cost := l.wait(t.granted) + t.margin(l, isQuick); cost < lowest {
				best, wait, lowest = t, l.wait(t.granted), cost
			}
		}
	}
	return best, wait
}

// toBeat returns how near another node must be to take a message from a busy consumer, and below which wait.
func (d *Dealer) toBeat(busy *Taker, wait time.Duration) (farthest int, _ time.Duration) {
	if d.mayTrySecond(busy) { // traffic between zones costs money
		return 0, wait
	}
	if !busy.handlers.areAll() {
		return busy.zone, wait
	}
	// The pace here is as good as it gets, so a node that reports a better one has more handlers.
	fastest := d.usual.pace()
	for _, t := range d.nodes {
		if t.room > t.granted && t.node.Pace > 0 {
			fastest = min(fastest, t.node.Pace)
		}
	}
	return busy.zone, scaled(wait, float64(d.usual.pace())/float64(fastest))
}

// scaled lengthens a duration, up to a bound at which no sum of waits overflows.
func scaled(d time.Duration, factor float64) time.Duration {
	return max(d, time.Duration(min(float64(d)*factor, float64(time.Hour))))
}

// margin returns by how much a node must beat the consumers here. Half of the load that it has from elsewhere is
// added, so that nodes that are about equally busy do not swap their messages.
func (t *Taker) margin(l Load, isQuick bool) time.Duration {
	fromHere := l.Pace * time.Duration(t.unanswered/max(l.Consumers, 1))
	margin := nodeMargin*time.Duration(1+t.zone) + max(l.wait(0)-fromHere, 0)/2
	if t.ready == 0 { // a node that is asking must not lose to an equal one that has yet to be asked
		margin += nodeMargin
	}
	if isQuick {
		margin += quickMargin
	}
	return margin
}

// bestOf returns the least loaded consumer of a zone, and how long the next message would wait there. One whose handlers
// are all busy gives way to one that has shown a further handler.
func (d *Dealer) bestOf(zone int) (_ *Taker, wait time.Duration) {
	if t := d.idle[zone].first(); t != nil {
		return t, 0
	}
	var ofAll, ofFree lightest
	for t := range d.busy[zone].upTo(compared) {
		l, messages := d.load(t), t.held()+t.granted
		if d.usual.inBatches() { // they take turns, or the fullest batch would wait longest
			messages = 1
		}
		weight := l.Delay + l.Pace*time.Duration(messages)
		if ofAll.offer(t, weight); l.Free > t.granted {
			ofFree.offer(t, weight)
		}
	}
	switch t := ofAll.taker; {
	case t == nil:
		return nil, Never
	case ofFree.taker == nil:
		return t, d.load(t).wait(t.granted)
	case t.handlers.areAll():
		return ofFree.taker, 0
	default:
		return t, 0
	}
}

// lightest finds the first taker with the lowest weight.
type lightest struct {
	taker  *Taker
	weight time.Duration
}

func (l *lightest) offer(t *Taker, weight time.Duration) {
	if l.taker == nil || weight < l.weight {
		*l = lightest{t, weight}
	}
}

// portion returns how many of the remaining messages the chosen taker gets before all are compared again. The portions shrink with the
// rest, so a large batch is dealt evenly in few steps. One adds little to the wait at its taker, which may be much slower than the others.
func (d *Dealer) portion(t *Taker, wait time.Duration, left int) int {
	n, takers := t.room-t.granted, d.takers()
	if takers == 1 || (len(d.nodes) == 0 && left >= d.Room()) { // there is nothing to share
		return min(n, left)
	}
	l := d.load(t)
	if l.Free > t.granted {
		n = min(n, l.Free-t.granted)
	} else {
		each := int64(max(wait/portionDivisor, minPortion) / l.Pace)
		n = min(n, int(min(max(each, 1), int64(n)))*max(l.Consumers, 1))
	}
	return min(n, max(left/(2*takers), 1))
}
