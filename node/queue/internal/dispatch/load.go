package dispatch

import "time"

// Load says how soon a consumer, or the consumers of a node together, would start more messages. It travels between nodes.
type Load struct {
	Room      int // messages that may be sent
	Consumers int // that have room
	Free      int // messages that would start at once

	// For messages beyond Free, at the least loaded consumer.
	Ahead int           // unanswered messages before the first of them
	Pace  time.Duration // for each of those; 0 if it is not known
	Delay time.Duration // besides, because the consumer is silent or fails

	Healthy bool // a consumer has been finishing its messages lately
}

// stallWeight multiplies a silence that lasts longer than a message usually takes. A job that is overdue is probably a long one.
const stallWeight = 3

// wait returns how long a message is expected to wait, if the given number of others are sent before it.
func (l Load) wait(others int, usualPace time.Duration) time.Duration {
	if others < l.Free {
		return 0
	}
	if l.Pace > 0 {
		usualPace = l.Pace
	}
	return l.Delay + usualPace*time.Duration(l.Ahead+(others-l.Free)/max(l.Consumers, 1))
}

// After returns the load that n more messages would cause.
func (l Load) After(n int) Load {
	queued := max(n-l.Free, 0)
	l.Room, l.Free = max(l.Room-n, 0), max(l.Free-n, 0)
	l.Ahead += queued / max(l.Consumers, 1)
	return l
}

// Improves reports whether a node that knows the old load must be told of this one. A rise needs no report, because it comes out when
// that node next offers messages.
func (l Load) Improves(old Load) bool {
	switch {
	case l.Healthy != old.Healthy:
		return true
	case l.Room == 0:
		return false
	}
	return l.Room > 2*old.Room || l.Free > 2*old.Free || l.wait(0, unknownPace) < old.wait(0, unknownPace)/2
}

// IsIdle reports whether all consumers with room are free, so that the load cannot improve much.
func (l Load) IsIdle() bool { return l.Room > 0 && l.Free >= l.Consumers }

// load returns the load of a consumer, without its grant. For a node it returns the report.
func (t *Taker) load(now time.Duration) Load {
	if t.node != nil {
		return t.node.load
	}
	l := Load{Room: t.room, Consumers: 1, Free: t.free(now), Pace: t.pace.perMessage}
	l.Ahead = t.held() + l.Free
	l.Delay = max(t.trouble.until-now, 0) + stallWeight*max(t.silence(now)-t.pace.usualSilence(), 0)
	return l
}

// free returns how many more messages a consumer would start at once.
func (t *Taker) free(now time.Duration) int {
	if now < t.trouble.until {
		return 0
	}
	return min(max(t.pace.atOnce(t.silence(now))-t.held(), 0), t.room)
}

// held returns how many messages a consumer probably has.
func (t *Taker) held() int { return t.unanswered + t.window.overdue }

// silence returns for how long a consumer has owed an answer.
func (t *Taker) silence(now time.Duration) time.Duration {
	if t.held() == 0 {
		return 0
	}
	return now - t.pace.heardAt
}

// Load returns the load of all consumers together. If they are many, it looks at a sample.
func (d *Dealer) Load() Load {
	all := Load{Room: d.Room(), Healthy: d.witness.holds(d.now)}
	lowest := Never
	for zone := range Zones {
		free, busy := &d.free[zone], &d.busy[zone]
		all.Consumers += free.count + busy.count
		all.Free += max(free.count-compared, 0)
		for _, from := range [...]*line{free, busy} {
			for t := range from.upTo(compared) {
				l := t.load(d.now).After(t.granted)
				all.Free += l.Free
				if wait := l.wait(l.Free, d.usualPace()); wait < lowest {
					all.Ahead, all.Pace, all.Delay, lowest = l.Ahead, l.Pace, l.Delay, wait
				}
			}
		}
	}
	if all.Pace == 0 {
		all.Pace = d.pace
	}
	return all
}
