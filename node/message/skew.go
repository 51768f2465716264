package message

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A message looks too old if this clock is ahead of the one that has stamped it. So a Clock remembers its skew against
// other clocks and against its own earlier readings, and a message is aged by the slowest clock that can have stamped it.
// A clock that is an hour behind thus has no say about the timestamps of the last hour. Going by the majority instead
// would remove the messages of such a clock an hour early.

// Tolerance is the difference between two clocks that still counts as none.
const Tolerance = 5 * time.Second

// Skew says by how much a clock is ahead of one that was in use some time ago, or behind it. It travels between nodes.
type Skew struct {
	// Lead is by how much this clock is ahead of the other. It is negative if this one is behind.
	Lead time.Duration `json:"lead"`

	// Ago is how long ago the other clock was last in use. It is negative while that is expected to
	// last.
	Ago time.Duration `json:"ago"`
}

// ClockState is the part of a Clock that survives a restart.
type ClockState struct {
	// Now is the clock's reading when the state was taken, in ns since the Unix epoch.
	Now int64 `json:"now"`

	// Doubts holds the clock skews: against other nodes' clocks, and against this one before it
	// jumped. The field keeps its former name, which is released and stored.
	Doubts []Skew `json:"doubts,omitempty"`

	// Downtimes are the gaps across restarts that only this clock has measured. It may have been set
	// forward instead.
	Downtimes []Skew `json:"downtimes,omitempty"`
}

// Age returns the least age that a message may have, so that a wrong clock never expires it early. Any clock that was
// in use less than limit ago may have made the timestamp, so the slowest of them counts.
func (s ClockState) Age(timestamp int64, limit time.Duration) time.Duration {
	apparent := time.Duration(s.Now - timestamp)
	age := apparent
	for _, skew := range s.Doubts {
		if skew.Ago < limit && apparent-skew.Lead >= -Tolerance { // otherwise that clock has not reached the timestamp yet
			age = min(age, apparent-skew.Lead)
		}
	}
	return age
}

// ReachedByAll reports whether every clock has passed a timestamp. Only then is each lower timestamp older. Otherwise a
// slow clock may have made a lower one a moment ago.
func (s ClockState) ReachedByAll(timestamp int64) bool {
	return !slices.ContainsFunc(s.Doubts, func(skew Skew) bool { return s.Now-int64(skew.Lead) < timestamp })
}

// Earliest returns the timestamp before which every message is older than limit, even by the
// slowest clock that may have stamped it.
func (s ClockState) Earliest(limit time.Duration) int64 {
	return s.Now - int64(limit) - int64(largestLead(s.Doubts, limit))
}

// skews is the part of a Clock that remembers its offsets from other clocks, so that a wrong clock
// does not expire messages early.
type skews struct {
	// unchecked is set while the clock has yet to be compared with other nodes'. Nothing expires
	// meanwhile.
	unchecked atomic.Bool

	// mu guards the fields below.
	mu sync.Mutex

	// read is when catchUp last ran. Its monotonic reading reveals a jump of the wall clock since.
	read time.Time

	// state has the clock's reading, its offsets from other clocks and its unconfirmed downtimes, as
	// of the last call of catchUp.
	state ClockState

	// steps holds the skews against this clock's own readings before it was set, since the start.
	steps []Skew
}

// Expired reports whether a message is surely older than a limit.
func (c *Clock) Expired(timestamp int64, limit time.Duration) bool {
	return c.overdue(timestamp, limit) > 0
}

// HistoryExpired is Expired for retained messages. It does not count a downtime that no other node has confirmed, as
// the clock may have been set forward. That costs no space, because nothing was published meanwhile. Waiting messages
// get no such grace, or a lone node would deliver stale ones after each outage.
func (c *Clock) HistoryExpired(timestamp int64, limit time.Duration) bool {
	downtime := largestLead(c.State().Downtimes, limit)
	return c.overdue(timestamp, limit) > downtime
}

// overdue returns by how much a message is surely older than a limit.
func (c *Clock) overdue(timestamp int64, limit time.Duration) time.Duration {
	if c != nil && c.unchecked.Load() { // the clock has yet to be compared with those of other nodes
		return 0
	}
	return max(c.State().Age(timestamp, limit), limit) - limit
}

// AddSkew records the skew against another clock. A negative Ago says how long that clock is expected to stay in use.
func (c *Clock) AddSkew(s Skew) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	c.state.Doubts = withSkew(c.state.Doubts, s)
}

// State returns the time, the skews against other clocks (Doubts), and the downtimes that no other node has confirmed.
func (c *Clock) State() ClockState {
	if c == nil {
		return ClockState{Now: c.Now()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	return ClockState{c.state.Now, slices.Clone(c.state.Doubts), slices.Clone(c.state.Downtimes)}
}

// LowestSince returns the lowest timestamp that this clock may have made since a time, which is given by its present
// setting. That is lower than the time if the clock was set forward meanwhile.
func (c *Clock) LowestSince(at int64) int64 {
	if c == nil {
		return at
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	return at - int64(largestLead(c.steps, time.Duration(c.state.Now-at)))
}

// Resume restores the State from before a restart, and returns how much later the clock is now. A backward jump counts
// as skew. A forward one is downtime or a wrong clock, which only another node can tell.
func (c *Clock) Resume(last ClockState) (gap time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	gap = time.Duration(c.state.Now - last.Now)
	const surelyPassed = 0 // no monotonic clock spans a restart
	c.state.Doubts = advance(slices.Clone(last.Doubts), surelyPassed, min(gap, 0))
	c.state.Downtimes = advance(slices.Clone(last.Downtimes), surelyPassed, gap)
	return gap
}

// Confirm records that the clock was compared with another node's. Until then, what looks like downtime before a
// restart may be a clock that was set forward. The comparison would show that as a skew, so the list of unverified
// downtimes is cleared.
func (c *Clock) Confirm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.Downtimes = nil
}

// SetUnchecked sets whether the clock has yet to be compared with those of other nodes. Nothing expires meanwhile.
func (c *Clock) SetUnchecked(on bool) { c.unchecked.Store(on) }

// catchUp brings the state to the present. It detects a jump of the wall clock by the monotonic one. c.mu is held.
func (c *Clock) catchUp() {
	lastRead, lastWall := c.read, c.state.Now
	c.read = time.Now()
	c.state.Now = c.At(c.read)
	if lastRead.IsZero() {
		return
	}
	passed := c.read.Sub(lastRead)
	step := time.Duration(c.state.Now-lastWall) - passed
	c.state.Doubts = advance(c.state.Doubts, passed, step)
	c.steps = advance(c.steps, passed, step)
	c.state.Downtimes = advance(c.state.Downtimes, passed, 0)
}

// largestLead returns the most that this clock is ahead of any clock that was in use less than limit ago, or 0.
func largestLead(all []Skew, limit time.Duration) (lead time.Duration) {
	for _, s := range all {
		if s.Ago < limit {
			lead = max(lead, s.Lead)
		}
	}
	return lead
}

// advance ages the skews by passed. If this clock has jumped by step, it shifts them, and adds the jump as a further skew.
func advance(all []Skew, passed, step time.Duration) []Skew {
	for i, s := range all {
		all[i] = Skew{s.Lead + step, s.Ago + passed}
	}
	all = slices.DeleteFunc(all, func(s Skew) bool { return s.Lead.Abs() <= Tolerance })
	return withSkew(all, Skew{Lead: step})
}

const (
	// maxSkews bounds a list of skews, which each check of an age walks. Beyond it the oldest are
	// merged, which makes ages less exact.
	maxSkews = 32

	// sameClock is the difference below which two skews count as measurements of one clock. With a
	// smaller one, network delays would fill the list. A larger one would merge different clocks.
	sameClock = time.Second
)

// withSkew adds a measured clock offset to a list, unless it is negligible. Nearly equal offsets count as one clock and
// are merged, as are the two oldest in a full list.
func withSkew(all []Skew, s Skew) []Skew {
	if s.Lead.Abs() <= Tolerance {
		return all
	}
	i := slices.IndexFunc(all, func(old Skew) bool { return (old.Lead - s.Lead).Abs() < sameClock })
	if i < 0 {
		if all = append(all, s); len(all) <= maxSkews {
			return all
		}
		slices.SortFunc(all, func(a, b Skew) int { return cmp.Compare(b.Ago, a.Ago) })
		s, all, i = all[0], all[1:], 0 // merge the oldest into the second oldest
	}
	all[i] = Skew{max(all[i].Lead, s.Lead), min(all[i].Ago, s.Ago)}
	return all
}
