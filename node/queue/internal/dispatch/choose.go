package dispatch

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

const (
	// quickJob and quickMargin keep short jobs on their node: consumers with jobs below quickJob
	// work off a queue sooner than another node could help, unless they stall for quickMargin.
	// Higher values leave other nodes idle; lower ones relay jobs that cost less than the trip.
	quickJob    = time.Millisecond
	quickMargin = 20 * time.Millisecond

	// nodeMargin is by how much another node must win, and as much again for each step of distance.
	// With less, messages travel for no gain; with more, they queue here while that node is free.
	nodeMargin = time.Millisecond

	// portionDivisor and minPortion size a portion: it adds this fraction to the wait at a busy
	// recipient, or minPortion, so that quick consumers get large ones. Larger portions share a
	// batch unevenly; smaller ones need more comparisons.
	portionDivisor = 4
	minPortion     = 20 * time.Millisecond
)

// choose returns the recipient that gets the next message, or nil, and how long it would wait there.
// ofConsumers and ofNodes say which kinds may get it, and isRelayed that it comes from another node.
func (d *Dispatcher) choose(ofConsumers, ofNodes, isRelayed bool) (best *Recipient, wait time.Duration) {
	if ofConsumers && isRelayed && d.hasSiblingsAndOthers() {
		if r := d.freeBesideSiblings(); r != nil {
			return r, 0
		}
	}
	wait = Never
	for zone := 0; ofConsumers && best == nil && zone < Zones; zone++ {
		best, wait = d.bestOf(zone) // a nearer zone comes first as long as it has room, as with a stock nsqd
	}
	if wait == 0 || !ofNodes || len(d.nodes) == 0 {
		return best, wait
	}
	if seeded.Sometimes(seeded.KeepJobsLocal, 1) && best != nil {
		return best, wait
	}
	here, isFull := best, best == nil
	farthest, lowest := Zones-1, wait
	if !isFull {
		farthest, lowest = d.toBeat(best, wait)
	}
	isQuick := d.consumers > 0 && d.baseline.isQuick()
	for _, r := range d.nodes {
		isAsking := r.ready > 0
		switch {
		case r.room <= r.granted || r.zone > farthest:
		case r.node.OnlySiblings && !isFull && !d.needsHelp(here): // it would be a detour to the same workers
		case isFull && isQuick && !isAsking: // the consumers here will have room again in a moment
		default:
			l := d.load(r)
			if cost := l.wait(r.granted) + r.margin(l, isQuick); cost < lowest {
				best, wait, lowest = r, l.wait(r.granted), cost
			}
		}
	}
	return best, wait
}

// toBeat returns what another node must offer to take a message that would wait at a busy local
// consumer: the farthest zone that the node may be in, and the wait that it must stay below.
func (d *Dispatcher) toBeat(busy *Recipient, wait time.Duration) (farthest int, _ time.Duration) {
	if d.mayTrySecond(busy) { // traffic between zones costs money
		return 0, wait
	}
	if !busy.handlers.isSettled() {
		return busy.zone, wait
	}
	// The pace here is as good as it gets, so a node that reports a better one has more handlers.
	fastest := d.baseline.pace()
	for _, r := range d.nodes {
		if r.room > r.granted && r.node.Pace > 0 {
			fastest = min(fastest, r.node.Pace)
		}
	}
	return busy.zone, scaled(wait, float64(d.baseline.pace())/float64(fastest))
}

// scaled returns d times factor, but never less than d. The product is capped at an hour, so that no
// sum of waits overflows.
func scaled(d time.Duration, factor float64) time.Duration {
	return max(d, time.Duration(min(float64(d)*factor, float64(time.Hour))))
}

// margin returns the time that is added to the expected wait at another node, whose load is l,
// before it is compared with other recipients. It grows with distance and for quick jobs. Half of
// the wait that the node has from elsewhere is added, so that equally busy nodes do not swap their
// messages.
func (r *Recipient) margin(l Load, isQuick bool) time.Duration {
	fromHere := l.Pace * time.Duration(r.unanswered/max(l.Consumers, 1))
	margin := nodeMargin*time.Duration(1+r.zone) + max(l.wait(0)-fromHere, 0)/2
	if r.ready == 0 { // a node that is asking must not lose to an equal one that has yet to be asked
		margin += nodeMargin
	}
	if isQuick {
		margin += quickMargin
	}
	return margin
}

// bestOf returns the least loaded consumer with room in a zone, and how long the next message would
// wait there, or nil and Never. A consumer whose concurrency is known and used up gives way to one
// that would start the message at once.
func (d *Dispatcher) bestOf(zone int) (_ *Recipient, wait time.Duration) {
	if seeded.Sometimes(seeded.PreferBusy, 1) && d.busy[zone].first() != nil {
		return d.busy[zone].first(), 0
	}
	if r := d.idle[zone].first(); r != nil {
		return r, 0
	}
	var ofAll, ofFree lightest
	for r := range d.busy[zone].upTo(maxCompared) {
		l, messages := d.load(r), r.held()+r.granted
		if d.baseline.inBatches() { // they take turns, or the fullest batch would wait longest
			messages = 1
		}
		weight := l.Delay + l.Pace*time.Duration(messages)
		if ofAll.offer(r, weight); l.Free > r.granted {
			ofFree.offer(r, weight)
		}
	}
	switch r := ofAll.recipient; {
	case r == nil:
		return nil, Never
	case ofFree.recipient == nil:
		return r, d.load(r).wait(r.granted)
	case r.handlers.isSettled():
		return ofFree.recipient, 0
	default:
		return r, 0
	}
}

// lightest finds the first recipient with the lowest weight.
type lightest struct {
	recipient *Recipient
	weight    time.Duration
}

func (l *lightest) offer(r *Recipient, weight time.Duration) {
	if l.recipient == nil || weight < l.weight {
		*l = lightest{r, weight}
	}
}

// portion returns how many of the remaining messages the chosen recipient gets before all are
// compared again. The portions shrink with the rest, so a large batch is granted evenly in few
// steps. One adds little to the wait at its recipient, which may be much slower than the others.
func (d *Dispatcher) portion(r *Recipient, wait time.Duration, left int) int {
	n, recipients := r.room-r.granted, d.recipients()
	if recipients == 1 || (len(d.nodes) == 0 && left >= d.Room()) { // there is nothing to share
		return min(n, left)
	}
	l := d.load(r)
	if l.Free > r.granted {
		n = min(n, l.Free-r.granted)
	} else {
		each := int64(max(wait/portionDivisor, minPortion) / l.Pace)
		n = min(n, int(min(max(each, 1), int64(n)))*max(l.Consumers, 1))
	}
	return min(n, max(left/(2*recipients), 1))
}
