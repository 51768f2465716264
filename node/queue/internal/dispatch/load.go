package dispatch

import (
	"cmp"
	"time"
)

// Load says how soon a consumer, or the consumers of a node together, would start more messages. It
// travels between nodes.
type Load struct {
	// Room is how many more messages may be sent.
	Room int

	// Consumers counts the consumers that have room.
	Consumers int

	// Free is how many messages would start at once.
	Free int

	// The next three fields describe the wait of messages beyond Free, at the least loaded consumer.

	// Ahead counts the unanswered messages that the first message beyond Free would wait behind, at
	// the least loaded consumer.
	Ahead int

	// Pace is the wait that each message ahead adds, or 0 if it is not known.
	Pace time.Duration

	// Delay is a further wait, because the consumer is silent or fails.
	Delay time.Duration

	// Healthy is set if a consumer has been finishing its messages lately.
	Healthy bool

	// OnlySiblings tells the source node that relaying a message here would be a detour, because it would
	// reach a worker process that seems to be connected to the source node too. Such consumers are
	// siblings.
	//
	// It is set if there are siblings, and no other consumer has room. If another has room, all fields
	// but Room leave the siblings out.
	OnlySiblings bool

	// othersFull is set with OnlySiblings if there are other consumers, so the load may still improve.
	// It is not sent to other nodes.
	othersFull bool
}

// wait returns how long a message is expected to wait, if the given number of others are sent before it.
func (l Load) wait(others int) time.Duration {
	if others < l.Free {
		return 0
	}
	return l.Delay + cmp.Or(l.Pace, unknownJob)*time.Duration(l.Ahead+(others-l.Free)/max(l.Consumers, 1))
}

// After returns the load that n more messages would cause.
func (l Load) After(n int) Load {
	queued := max(n-l.Free, 0)
	l.Room, l.Free = max(l.Room-n, 0), max(l.Free-n, 0)
	l.Ahead += queued / max(l.Consumers, 1)
	return l
}

// Improves reports whether a node that knows the old load must be told of this one. A rise needs no
// report, because it comes out when that node next offers messages.
func (l Load) Improves(old Load) bool {
	switch {
	case l.Healthy != old.Healthy:
		return true
	case l.Room == 0:
		return false
	case old.OnlySiblings && !l.OnlySiblings:
		return true
	}
	return l.Room > 2*old.Room || l.Free > 2*old.Free || l.wait(0) < old.wait(0)/2
}

// IsIdle reports whether there is room, and at least as many messages would start at once as there
// are consumers with room. Such a load cannot improve much, so a source node that knows it and has
// no messages needs no further report. It is false if only siblings have room and others are full.
func (l Load) IsIdle() bool { return l.Room > 0 && l.Free >= l.Consumers && !l.othersFull }

// Load returns the load of all consumers together. If they are many, it looks at a sample.
func (d *Dispatcher) Load() Load {
	if d.hasSiblingsAndOthers() {
		if others, anyHasRoom := d.loadOf(withoutSiblings); anyHasRoom {
			return others
		}
	}
	all, _ := d.loadOf(withSiblings)
	all.OnlySiblings, all.othersFull = d.siblings > 0, d.hasSiblingsAndOthers()
	return all
}

const withSiblings, withoutSiblings = true, false

// loadOf returns the combined load of the local consumers, from a sample if they are many, and
// whether one of the sample has room. Without countsSiblings it skips those that are also connected
// to the source node, except in Room.
func (d *Dispatcher) loadOf(countsSiblings bool) (_ Load, anyHasRoom bool) {
	all := Load{Room: d.Room(), Healthy: d.lastSuccess.succeededSince(d.now-maxPenalty) && d.lastSuccess.recipient.node == nil}
	lowest := Never
	for zone := range Zones {
		idle, busy := &d.idle[zone], &d.busy[zone]
		all.Consumers += idle.count + busy.count
		all.Free += max(idle.count-maxCompared, 0)
		for _, from := range [...]*list{idle, busy} {
			for r := range from.upTo(maxCompared) {
				if r.isSibling && !countsSiblings {
					all.Consumers--
					continue
				}
				l := d.load(r).After(r.granted)
				all.Free += l.Free
				if wait := l.wait(l.Free); wait < lowest {
					all.Ahead, all.Pace, all.Delay, lowest = l.Ahead, l.Pace, l.Delay, wait
				}
			}
		}
	}
	if d.baseline.took == 0 {
		all.Pace = 0
	}
	return all, lowest != Never
}
