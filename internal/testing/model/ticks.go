package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// One topic may have a schedule of "@every" entries, and is then synced or replicated. Their intervals divide a day, and
// the model's time begins at midnight, so a tick is a multiple of its interval. Each entry has its promise by itself,
// whatever happens to the others.

// Schedule is the policy of that topic.
type Schedule struct {
	// Entries has those that are not off.
	Entries []Entry

	Storage
}

// Entry gives a job a tick at each multiple of an interval. Several entries may have the same job.
type Entry struct {
	// Job is the id in the body, or "" for an entry without one.
	Job string

	Every time.Duration
}

// Storage is the rest of the policy. A change of it may hold ticks up.
type Storage struct {
	Replicated bool

	// Home names a node, or is "".
	Home string

	// Replaces is set if a tick replaces the unfinished one of its job.
	Replaces bool

	// Unique is set if a tick is left out while another of its job is unfinished.
	Unique bool
}

// Tick is a message of the schedule.
type Tick struct {
	Job string
	At  time.Duration
}

func (t Tick) String() string { return fmt.Sprintf("the tick of %q at %v", t.Job, t.At) }

// ticks is what is known of that topic.
type ticks struct {
	schedule setting[Schedule]

	// seen holds the id of the message of each tick that has come, and latest the time of each job's latest.
	seen   map[Tick]string
	latest map[string]time.Duration

	// runsUntil holds for each tick that has come by when the home has surely learnt of its FIN.
	runsUntil map[Tick]time.Duration

	// owed holds the ticks that have to come.
	owed []Tick

	// sound is since when nothing has kept ticks back, or 0 while something does.
	sound time.Duration

	// wiped is set if the home may have been lost, and with it the record of the last tick.
	wiped bool
}

// SetSchedule says that a call begins which sets the schedule or, without entries, stops it. It returns the function to
// call with the outcome.
func (m *Model) SetSchedule(node int, s Schedule) func(Outcome) {
	c, end := m.begin(node)
	t := &m.ticks
	t.schedule.add(m, node, c, s)
	if !t.onlyEditsEntries(c) {
		t.sound = 0
	}
	return end
}

// onlyEditsEntries reports whether a change is one of a running schedule that leaves its storage alone.
func (t *ticks) onlyEditsEntries(c *change) bool {
	i := slices.IndexFunc(t.schedule, func(v version[Schedule]) bool { return v.change == c })
	if i < 1 || c.mayBeOverruled {
		return false
	}
	before, after := t.schedule[i-1], t.schedule[i]
	return len(before.knownTo) > 0 && !before.mayBeOverruled && len(before.value.Entries) > 0 && before.value.Storage == after.value.Storage
}

// loseTicks records that a node has lost its disk. An owed tick is excused like a message that may be on any node.
func (m *Model) loseTicks(node int) {
	t := &m.ticks
	tick := &message{batch: &batch{}, survives: Wipe, mayBeElsewhere: true}
	if slices.ContainsFunc(t.schedule, func(v version[Schedule]) bool { return !v.value.Replicated }) {
		tick.survives = PowerCut
	}
	if (loss{event{kind: crashed, node: node, blow: Wipe}, m, tick, anyChannel}).excuse() != nil {
		t.owed, t.wiped = nil, true
	}
}

// ExpectTicks is called every second. A sound mesh owes the latest tick of each entry, even if that fell into an outage.
func (m *Model) ExpectTicks() {
	m.passTime()
	t := &m.ticks
	possible := t.schedule.possible(m)
	s := possible[0]
	mayLackHome := t.wiped || (s.Replicated && len(m.up) < 3)
	mayMove := slices.ContainsFunc(possible, func(other Schedule) bool { return other.Storage != s.Storage })
	disturbs := func(c *change) bool { return m.within(Settle, c.at) && !t.onlyEditsEntries(c) }
	if !m.hasRecovered() || slices.ContainsFunc(m.changes, disturbs) || mayMove || mayLackHome {
		t.sound = 0
		return
	}
	if t.sound == 0 {
		t.sound = m.now()
	}
	reached := m.now() - m.skew - 2*transit // by every clock, with time to publish
	for _, e := range s.Entries {
		if slices.ContainsFunc(possible, func(other Schedule) bool { return !slices.Contains(other.Entries, e) }) {
			continue
		}
		tick := Tick{e.Job, reached.Truncate(e.Every)}
		if reached > t.sound+m.skew && tick.At > t.runningSince(e)+2*m.skew && !slices.Contains(t.owed, tick) {
			invariants.Sometimes("check: a tick has to come")
			t.owed = append(t.owed, tick)
		}
	}
}

// runningSince returns the latest time at which an entry of the present schedule may have been set. A change keeps that
// time only if its node has surely had the entry.
func (t *ticks) runningSince(e Entry) (since time.Duration) {
	hadEntry := false
	for _, v := range t.schedule {
		if v.refused {
			continue
		}
		if !hadEntry || v.mayBeOverruled {
			since = v.at
		}
		tookEffect := len(v.knownTo) > 0 && !v.mayBeOverruled
		hadEntry = slices.Contains(v.value.Entries, e) && (tookEffect || (hadEntry && !v.mayBeOverruled))
	}
	return since
}

// Ticked checks the delivery of a tick, in a message with that id and timestamp.
func (m *Model) Ticked(tick Tick, id string, stamped time.Duration) {
	m.passTime()
	t := &m.ticks
	var longest time.Duration // of the entries that have this tick
	for i, v := range t.schedule {
		if v.refused || tick.At <= v.began-m.skew || m.endedBefore(i, tick.At) {
			continue
		}
		for _, e := range v.value.Entries {
			if e.Job == tick.Job && tick.At%e.Every == 0 {
				longest = max(longest, e.Every)
			}
		}
	}
	switch first, again := t.seen[tick]; {
	case longest == 0:
		m.Broken("invented", "%v came, which no entry had at that time", tick)
	case tick.At > m.now()+m.skew:
		m.Broken("early", "%v came before its time", tick)
	case again && first != id && !t.wiped:
		m.Broken("duplicate", "%v came as %s and as %s", tick, first, id)
	case stamped > tick.At+longest+m.skew+transit && m.lastFault < tick.At-m.skew: // a fault may hold a write up
		m.Broken("limit", "%v was published at %v, when a later one was due", tick, stamped)
	}
	t.seen[tick], t.latest[tick.Job] = id, max(t.latest[tick.Job], tick.At)
	t.runsUntil[tick] = m.now() + transit
}

// endedBefore reports whether all nodes had replaced a version of the schedule before a tick.
func (m *Model) endedBefore(index int, tick time.Duration) bool {
	return slices.ContainsFunc(m.ticks.schedule[index+1:], func(v version[Schedule]) bool {
		return m.isKnownEverywhere(v.change) && !v.mayBeOverruled && m.isStable() && max(v.at, m.lastDisruption)+Settle+m.skew < tick
	})
}

// missingTicks returns the ticks that have yet to come, in words. Under replace, only a later tick of its job stands for one.
// Under unique, only an earlier one does that may have been unfinished at its time.
func (m *Model) missingTicks() (all []string) {
	t := &m.ticks
	unique := slices.ContainsFunc(t.schedule, func(v version[Schedule]) bool { return v.value.Unique && !v.refused })
	replaces := slices.ContainsFunc(t.schedule, func(v version[Schedule]) bool { return v.value.Replaces && !v.refused })
	for _, tick := range t.owed {
		replaced := replaces && tick.Job != "" && t.latest[tick.Job] > tick.At
		if t.seen[tick] == "" && !replaced && !(unique && m.mayBeKeptOut(tick)) {
			all = append(all, tick.String())
		}
	}
	return all
}

// mayBeKeptOut reports whether an earlier tick of a job may have been unfinished when a tick was due.
func (m *Model) mayBeKeptOut(tick Tick) bool {
	for other, until := range m.ticks.runsUntil {
		if m.lastDisruption > 0 { // a fault may hold its FIN up until its timeout, or a takeover
			until += m.timeout + Settle
		}
		if tick.Job != "" && other.Job == tick.Job && other.At < tick.At && until >= tick.At-m.skew {
			return true
		}
	}
	return false
}
