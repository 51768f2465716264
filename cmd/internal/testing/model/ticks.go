package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// One topic may have a schedule "@every", and is then synced or replicated. Its intervals divide a day, and the model's
// time begins at midnight, so a tick is a multiple of its interval.

// ticks is what is known of that topic.
type ticks struct {
	schedule setting[interval]

	// seen holds the id of the message of each tick that has come.
	seen map[time.Duration]string

	// owed holds the ticks that have to come.
	owed []time.Duration

	// sound is since when nothing has kept ticks back, or 0 while something does.
	sound time.Duration

	// wiped is set if the home may have been lost, and with it the record of the last tick.
	wiped bool
}

type interval struct {
	every      time.Duration // 0 without a schedule
	replicated bool
	since      time.Duration // when the call began
}

// SetSchedule says that a call begins which sets the schedule or, with 0, unsets it. It returns the function to call with
// the outcome.
func (m *Model) SetSchedule(node int, every time.Duration, replicated bool) func(Outcome) {
	c, end := m.begin(node)
	m.ticks.schedule.add(m, node, c, interval{every, replicated, m.now()})
	m.ticks.sound = 0
	return end
}

// loseTicks records that a node has lost its disk. An owed tick is excused like a message that may be on any node.
func (m *Model) loseTicks(node int) {
	t := &m.ticks
	tick := &message{batch: &batch{}, survives: Wipe, mayBeElsewhere: true}
	if slices.ContainsFunc(t.schedule, func(v version[interval]) bool { return !v.value.replicated }) {
		tick.survives = PowerCut
	}
	if (loss{event{kind: crashed, node: node, blow: Wipe}, m, tick, anyChannel}).excuse() != nil {
		t.owed, t.wiped = nil, true
	}
}

// ExpectTicks is called every second. A sound mesh owes the latest tick, even if that fell into an outage.
func (m *Model) ExpectTicks() {
	m.passTime()
	t := &m.ticks
	possible := t.schedule.possible(m)
	s := possible[0]
	mayLackHome := t.wiped || (s.replicated && len(m.up) < 3)
	if !m.Settled() || len(possible) > 1 || s.every == 0 || mayLackHome {
		t.sound = 0
		return
	}
	if t.sound == 0 {
		t.sound = m.now()
	}
	reached := m.now() - m.skew - 2*transit // by every clock, with time to publish
	tick := reached.Truncate(s.every)
	if set := m.now() - t.schedule.age(m); reached > t.sound+m.skew && tick > set+2*m.skew && !slices.Contains(t.owed, tick) {
		invariants.Sometimes("check: a tick has to come")
		t.owed = append(t.owed, tick)
	}
}

// Ticked checks the delivery of a tick, in a message with that id and timestamp.
func (m *Model) Ticked(tick time.Duration, id string, stamped time.Duration) {
	m.passTime()
	t := &m.ticks
	var longest time.Duration // of the schedules that have this tick
	for i, v := range t.schedule {
		if s := v.value; !v.refused && s.every > 0 && tick%s.every == 0 && tick > s.since-m.skew && !m.endedBefore(i, tick) {
			longest = max(longest, s.every)
		}
	}
	switch first, again := t.seen[tick]; {
	case longest == 0:
		m.Broken("invented", "the tick of %v came, which no schedule had at that time", tick)
	case tick > m.now()+m.skew:
		m.Broken("early", "the tick of %v came before its time", tick)
	case again && first != id && !t.wiped:
		m.Broken("duplicate", "the tick of %v came as %s and as %s", tick, first, id)
	case stamped > tick+longest+m.skew+transit && m.lastFault < tick-m.skew: // a fault may hold a write up
		m.Broken("limit", "the tick of %v was published at %v, when a later one was due", tick, stamped)
	}
	t.seen[tick] = id
}

// endedBefore reports whether all nodes had replaced a version of the schedule before a tick.
func (m *Model) endedBefore(index int, tick time.Duration) bool {
	return slices.ContainsFunc(m.ticks.schedule[index+1:], func(v version[interval]) bool {
		return m.isKnownEverywhere(v.change) && !v.mayBeOverruled && m.isStable() && max(v.at, m.lastDisruption)+Settle+m.skew < tick
	})
}

// missing returns the ticks that have yet to come, in words.
func (t *ticks) missing() (all []string) {
	for _, tick := range t.owed {
		if t.seen[tick] == "" {
			all = append(all, fmt.Sprint("the tick of ", tick))
		}
	}
	return all
}
