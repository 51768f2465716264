package message

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A message looks too old if this clock is ahead of the one that has stamped it, and nobody can tell which of the two is wrong. So a Clock
// remembers by how much it is ahead of any other, or of its own earlier readings, and adds that to every limit of age. Once a whole limit has
// passed since the other clock was in use, its messages are old enough by any clock.

// Tolerance is the difference between two clocks that still counts as none.
const Tolerance = 5 * time.Second

// Doubt says that a clock is ahead of one that was in use some time ago. It travels between nodes.
type Doubt struct {
	Lead time.Duration `json:"lead"`
	Ago  time.Duration `json:"ago"`
}

// ClockState is the part of a Clock that survives a restart.
type ClockState struct {
	Now       int64   `json:"now"`
	Doubts    []Doubt `json:"doubts,omitempty"`
	Downtimes []Doubt `json:"downtimes,omitempty"`
}

// doubts is the part of a Clock that judges ages.
type doubts struct {
	unchecked atomic.Bool

	mu        sync.Mutex
	read      time.Time // when the clock was last read here
	showed    int64     // what it showed then
	leads     doubtList // as of read
	downtimes doubtList // that only this clock has measured, so it may have been set forward instead
}

// Expiry returns the timestamp before which messages are surely older than a limit.
func (c *Clock) Expiry(limit time.Duration) int64 {
	if c == nil {
		return c.Now() - int64(limit)
	}
	if c.unchecked.Load() {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	return c.showed - int64(limit) - int64(c.leads.within(limit))
}

// HistoryExpiry is like Expiry, but does not count a downtime that no other node has confirmed. That costs no space, because nothing was
// published meanwhile. For waiting messages it would deliver stale ones after every outage of a lone node.
func (c *Clock) HistoryExpiry(limit time.Duration) int64 {
	expiry := c.Expiry(limit)
	if c == nil {
		return expiry
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return expiry - int64(c.downtimes.within(limit))
}

// Doubt records that the clock is ahead of another one. Ago is negative for one that is taken to stay in use for so long.
func (c *Clock) Doubt(d Doubt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	c.leads.add(d)
}

// State returns the time and all doubts, the largest first.
func (c *Clock) State() ClockState {
	if c == nil {
		return ClockState{Now: c.Now()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	return ClockState{c.showed, slices.Clone(c.leads), slices.Clone(c.downtimes)}
}

// Resume continues from the last State before a restart. It returns how much later the clock is now.
func (c *Clock) Resume(last ClockState) (gap time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	gap = time.Duration(c.showed - last.Now)
	for _, d := range last.Doubts {
		c.leads.add(Doubt{d.Lead + min(gap, 0), d.Ago})
	}
	for _, d := range last.Downtimes {
		c.downtimes.add(Doubt{d.Lead + gap, d.Ago})
	}
	c.downtimes.add(Doubt{Lead: gap})
	return gap
}

// Confirm records that the clock was compared with another one, so its downtimes count.
func (c *Clock) Confirm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.downtimes = nil
}

// SetUnchecked sets whether the clock has yet to be compared with those of other nodes. Nothing expires meanwhile.
func (c *Clock) SetUnchecked(on bool) { c.unchecked.Store(on) }

// catchUp ages the doubts, and adds one if the clock was set forward. c.mu is held.
func (c *Clock) catchUp() {
	read, showed := c.read, c.showed
	c.read = time.Now()
	c.showed = c.At(c.read)
	if read.IsZero() {
		return
	}
	passed := c.read.Sub(read)
	step := time.Duration(c.showed-showed) - passed
	c.downtimes.advance(passed, 0)
	c.leads.advance(passed, step)
	c.leads.add(Doubt{Lead: step})
}

// doubtList holds the doubts that no other one covers: the largest, and so the oldest, first.
type doubtList []Doubt

const maxDoubts = 32

// within returns the largest lead over a clock that was in use within a limit.
func (l doubtList) within(limit time.Duration) time.Duration {
	for _, d := range l {
		if d.Ago < limit {
			return d.Lead
		}
	}
	return 0
}

// advance accounts for time that has passed, and for a step by which the clock was set.
func (l *doubtList) advance(passed, step time.Duration) {
	for i, d := range *l {
		(*l)[i] = Doubt{d.Lead + step, d.Ago + passed}
	}
	*l = slices.DeleteFunc(*l, func(d Doubt) bool { return d.Lead <= Tolerance })
}

func (l *doubtList) add(d Doubt) {
	covers := func(a, b Doubt) bool { return a.Lead >= b.Lead && a.Ago <= b.Ago }
	if d.Lead <= Tolerance || slices.ContainsFunc(*l, func(old Doubt) bool { return covers(old, d) }) {
		return
	}
	all := slices.DeleteFunc(*l, func(old Doubt) bool { return covers(d, old) })
	at := 0
	for at < len(all) && all[at].Lead > d.Lead {
		at++
	}
	all = slices.Insert(all, at, d)
	if len(all) > maxDoubts { // the last two become one that covers both
		all[maxDoubts-1].Ago = all[maxDoubts].Ago
		all = all[:maxDoubts]
	}
	*l = all
}
