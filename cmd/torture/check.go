package main

import (
	"fmt"
	"slices"
	"time"
)

// verdict is the result of a run.
type verdict struct {
	run         *torture
	healed      time.Duration
	equal       bool
	agreedAfter time.Duration // how long after the heal all nodes gave the same answers
	ended       time.Duration // producers were stopped
	difference  string
	left        int64 // messages that nobody could drain

	rows         []row
	excusedFin   int // redeliveries after a FIN that a fault explains
	excusedEarly int
	blackout     time.Duration
	firstOK      time.Duration // after the heal
	checked      bool          // the linearizability check of the catalog completed
	bulk         string        // summary of the bulk load
	violations   []string
}

// row holds the counts for one channel of one topic on one node.
type row struct {
	topic, channel, node        int
	acked, unknown, delivered   int
	recovered                   int    // of the unknown ones, those that were delivered
	duplicates                  int    // beyond the redeliveries that consumers caused
	unexplained                 int    // of these, without a fault since the delivery before
	excused, left               int    // lost: with and without a fault that allows it
	prefix, middle, tail        int    // of left: before, between and after the delivered messages
	example, twice              string // examples: a lost message, and a duplicate without a fault
	budget, overBudget, dropped int    // losses that kills allow with disk queues, the excess, and the total
}

// check compares the ledger with what docs/guarantees.md promises.
func (v *verdict) check() {
	v.noteStalls()
	for node := range v.run.nodes {
		for topic := range topics {
			for channel := range channels {
				v.rows = append(v.rows, v.checkChannel(node, topic, channel))
			}
		}
	}
	v.checkAvailability()
	l := v.run.ledger
	for _, r := range v.rows {
		if lost := r.left + r.overBudget; lost > 0 {
			v.addViolation("%d messages lost: node %d, %s, %s (%d before, %d between, %d after the delivered ones), e.g. %s",
				lost, r.node, topicName(r.topic), channelName(r.channel), r.prefix, r.middle, r.tail, r.example)
		}
		if r.unexplained > 0 {
			v.addViolation("%d duplicates without a fault: node %d, %s, %s, e.g. %s", r.unexplained, r.node, topicName(r.topic),
				channelName(r.channel), r.twice)
		}
	}
	disk, durable := settings[v.run.cfg.setting].disk, settings[v.run.cfg.setting].durable()
	for _, a := range l.early {
		// A due time may be only in memory, or on disk by a clock that has been set since.
		e := &v.run.events
		excused := func(h home) bool {
			return !durable && e.mayReread(h.node, h.from, a.at, false) || e.between(h.node, h.from, a.at, jumped) &&
				(durable || e.between(h.node, h.from, a.at, stopped))
		}
		if slices.ContainsFunc(v.homes(int(a.node), a.sent), excused) {
			v.excusedEarly++
			continue
		}
		v.addViolation("message %s was delivered %v early on node %d", a.name, a.from-a.at, a.node)
	}
	for _, a := range l.afterFin {
		// A kill loses the read position of a disk queue, and requeued messages are in it twice.
		e := &v.run.events
		excused := func(h home) bool {
			if durable && !settings[v.run.cfg.setting].replicated() { // without a majority no FIN can be stored
				return e.between(h.node, max(h.from, a.from-finishDelay), min(a.at, a.from+finishDelay), killed, wiped) || e.between(h.node, h.from, a.at, damaged)
			}
			return e.mayReread(h.node, h.from, a.at, disk) || durable && v.stoppedUnstored(h.node, a)
		}
		moved := e.moved(int(a.node), a.sent) >= 0 // so the FIN was relayed, and may have been under way
		if moved || v.mayLackMajority(a.from) || slices.ContainsFunc(v.homes(int(a.node), a.sent), excused) {
			v.excusedFin++
			continue
		}
		v.addViolation("message %s, sent at %v, was redelivered at %v after it was finished at %v on node %d, channel %d", a.name, a.sent, a.at,
			a.from, a.node, a.channel)
	}
	if !v.run.events.between(everyNode, 0, forever, damaged) { // records on disk have no checksum
		for _, what := range l.unexpected {
			v.addViolation("%s", what)
		}
	}
	var err error
	if v.checked, err = v.run.catalog.check(); err != nil {
		v.addViolation("%v", err)
	}
	if !v.equal {
		v.addViolation("the nodes still disagree %v after the heal: %s", v.run.cfg.equal, v.difference)
	}
	if v.left > 0 {
		v.addViolation("%d messages remain unconsumed after %v", v.left, v.run.cfg.drain)
	}
	for _, err := range v.run.broken {
		v.addViolation("%v", err)
	}
}

// stoppedUnstored reports whether a node stopped before it could store a FIN of a replicated topic. That needs a quorum, as publishing
// does, so it is assumed if no publish was acknowledged in between.
func (v *verdict) stoppedUnstored(node int, a wrongDelivery) bool {
	return slices.ContainsFunc(v.run.events.all, func(ev event) bool {
		published := func(at time.Duration) bool { return at > a.from && at < ev.at }
		return ev.kind == stopped && ev.node == node && ev.at > a.from && ev.at < a.at && !slices.ContainsFunc(v.run.ledger.oks, published)
	})
}

// mayLackMajority reports whether a replicated journal may have had no majority for a FIN: a node was cut off, or it went down while
// another one was down or had just been drained.
func (v *verdict) mayLackMajority(finished time.Duration) bool {
	const stopTime = 3 * time.Second
	if !settings[v.run.cfg.setting].replicated() {
		return false
	}
	e, down := &v.run.events, 0
	for node := range v.run.nodes {
		if e.between(node, finished-stopTime, finished+stopTime, stopped, killed, wiped, damaged) {
			down++
		}
	}
	return down > 1 || down == 1 && e.between(everyNode, finished-stopTime, finished, drained) ||
		e.between(everyNode, finished, finished+finishDelay, cutOff)
}

// noteStalls records slow publishes as faults: while a node or its machine is stalled, messages in flight time out, too.
func (v *verdict) noteStalls() {
	for _, b := range v.run.ledger.messages {
		for _, m := range b {
			if m.end-m.start > messageTimeout/4 {
				v.run.events.all = append(v.run.events.all, event{struck, int(m.node), m.start, m.end + 2*messageTimeout})
			}
		}
	}
}

func (v *verdict) addViolation(format string, args ...any) {
	v.violations = append(v.violations, fmt.Sprintf(format, args...))
}

func (v *verdict) good() bool { return len(v.violations) == 0 }

func (v *verdict) checkChannel(node, topic, channel int) row {
	r := row{node: node, topic: topic, channel: channel}
	first, last := forever, time.Duration(0) // range of the acknowledgement times of delivered messages
	var lost []time.Duration                 // acknowledgement times of lost messages
	for producer, b := range v.run.ledger.messages {
		for counter, m := range b {
			if int(m.node) != node || int(m.topic) != topic || m.outcome == refused {
				continue
			}
			s := m.seen[channel]
			if len(s.at) > 0 {
				r.delivered++
				r.duplicates += max(0, len(s.at)-1-s.expected)
				if n := v.countUnexplained(&m, s.at) - s.expected; n > 0 {
					r.unexplained += n
					r.twice = fmt.Sprintf("%d-%d, sent at %v, delivered %v", producer, counter, m.start, s.at)
				}
			}
			if m.outcome == unknown {
				r.unknown++
				r.recovered += min(1, len(s.at))
				continue
			}
			r.acked++
			if len(s.at) > 0 {
				first, last = min(first, m.end), max(last, m.end)
				continue
			}
			excused, counted := v.excuse(&m)
			switch {
			case excused:
				r.excused++
				continue
			case counted:
				r.dropped++
			default:
				lost = append(lost, m.end)
			}
			r.example = fmt.Sprintf("%d-%d, acknowledged at %v", producer, counter, m.end)
			if m.due != 0 {
				r.example += fmt.Sprint(" and deferred until ", m.due)
			}
		}
	}
	r.left = len(lost)
	for _, at := range lost {
		switch {
		case at > last:
			r.tail++
		case at < first:
			r.prefix++
		default:
			r.middle++
		}
	}
	inFlight := consumersOfAKind*(ready+10*v.run.cfg.nodes) + 5*100 // to consumers of one channel: RDY of each, those that misbehave included
	homes := v.homes(node, 0)
	for _, ev := range v.run.events.all {
		if ev.kind == killed && slices.ContainsFunc(homes, func(h home) bool { return h.node == ev.node }) {
			r.budget += settings[v.run.cfg.setting].memory + readAhead + inFlight
		}
	}
	r.overBudget = max(0, r.dropped-r.budget)
	r.excused += r.dropped - r.overBudget
	return r
}

// homes returns the nodes that a message may be on. Any node may take over a replicated topic.
func (v *verdict) homes(node int, sent time.Duration) (all []home) {
	if !settings[v.run.cfg.setting].replicated() {
		return v.run.events.homes(node, sent)
	}
	for i := range v.run.nodes {
		all = append(all, home{i, sent})
	}
	return all
}

// excuse reports whether a fault allows the loss of m, and otherwise whether the loss counts against the limited budget of kills.
func (v *verdict) excuse(m *message) (excused, counted bool) {
	if settings[v.run.cfg.setting].replicated() {
		return false, false // one disk is lost at a time
	}
	events := &v.run.events
	homes := v.homes(int(m.node), m.start)
	lost := func(h home) bool { return events.between(h.node, h.from, forever, wiped, damaged) }
	if slices.ContainsFunc(homes, lost) {
		return true, false
	}
	if settings[v.run.cfg.setting].durable() || !slices.ContainsFunc(homes, func(h home) bool { return events.between(h.node, h.from, forever, killed) }) {
		return false, false
	}
	if settings[v.run.cfg.setting].disk && m.due == 0 {
		return false, true
	}
	return true, false
}

// countUnexplained counts the redeliveries of a message for which no fault struck its node, or the consumer's, since the previous delivery.
func (v *verdict) countUnexplained(m *message, at []delivery) (n int) {
	e, disk := &v.run.events, settings[v.run.cfg.setting].disk
	for i := 1; i < len(at); i++ {
		from, to := at[i-1].at, at[i].at
		explained := func(h home) bool {
			return e.between(h.node, from, to, struck) || e.mayReread(h.node, h.from, to, disk)
		}
		if !e.between(at[i-1].via, from, to, struck) && !slices.ContainsFunc(v.homes(int(m.node), m.start), explained) {
			n++
		}
	}
	return n
}

func (v *verdict) checkAvailability() {
	oks := slices.Sorted(slices.Values(v.run.ledger.oks))
	last := time.Duration(0)
	for _, at := range oks {
		v.blackout = max(v.blackout, at-last)
		last = at
		if at > v.healed && v.firstOK == 0 {
			v.firstOK = at - v.healed
		}
	}
	v.blackout = max(v.blackout, v.ended-last)
	if v.firstOK == 0 {
		v.addViolation("nothing was acknowledged within %v of the heal", v.ended-v.healed)
	}
}
