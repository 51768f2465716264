package message

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A message looks too old if this clock is ahead of the one that has stamped it, and nobody can tell which of the two is wrong. So a Clock
// remembers by how much it was ahead of any other, or of its own earlier readings, and adds that to every limit of age. Once a whole limit has
// passed since then, those messages are old enough by any clock.

// Tolerance is the difference between two clocks that still counts as none.
const Tolerance = 5 * time.Second

// Doubt says that a clock was ahead of another one. It travels between nodes.
type Doubt struct {
	Lead time.Duration `json:"lead"`
	Ago  time.Duration `json:"ago"`
}

const maxDoubts = 32

// doubts is the part of a Clock that judges ages.
type doubts struct {
	unchecked atomic.Bool

	mu     sync.Mutex
	read   time.Time // when the clock was last read here
	showed int64     // what it showed then
	leads  []Doubt   // as of read; the largest, and so the oldest, first
}

// Expiry returns the timestamp before which messages are surely older than a limit.
func (c *Clock) Expiry(limit time.Duration) int64 {
	if c == nil {
		return c.Now() - int64(limit)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	for _, d := range c.leads {
		if d.Ago < limit {
			return c.showed - int64(limit) - int64(d.Lead)
		}
	}
	return c.showed - int64(limit)
}

// Doubt records that the clock is ahead of another one, or was. Ago is negative for one that is taken to last for so long.
func (c *Clock) Doubt(d Doubt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	c.add(d)
}

// Doubts returns all that are remembered.
func (c *Clock) Doubts() []Doubt {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.catchUp()
	return slices.Clone(c.leads)
}

// SetUnchecked sets whether the clock has yet to be compared with those of other nodes.
func (c *Clock) SetUnchecked(on bool) { c.unchecked.Store(on) }

// Unchecked returns what SetUnchecked has set. No history expires by age meanwhile.
func (c *Clock) Unchecked() bool { return c != nil && c.unchecked.Load() }

// catchUp ages the doubts, and adds one if the clock was set forward. c.mu is held.
func (c *Clock) catchUp() {
	read, showed := c.read, c.showed
	c.read = time.Now()
	c.showed = c.At(c.read)
	if read.IsZero() {
		return
	}
	passed := c.read.Sub(read)
	for i := range c.leads {
		c.leads[i].Ago += passed
	}
	c.add(Doubt{Lead: time.Duration(c.showed-showed) - passed})
}

func (ds *doubts) add(d Doubt) {
	covers := func(a, b Doubt) bool { return a.Lead >= b.Lead && a.Ago <= b.Ago }
	if d.Lead <= Tolerance || slices.ContainsFunc(ds.leads, func(old Doubt) bool { return covers(old, d) }) {
		return
	}
	ds.leads = slices.DeleteFunc(ds.leads, func(old Doubt) bool { return covers(d, old) })
	at := 0
	for at < len(ds.leads) && ds.leads[at].Lead > d.Lead {
		at++
	}
	ds.leads = slices.Insert(ds.leads, at, d)
	if len(ds.leads) > maxDoubts { // the last two become one that covers both
		ds.leads[maxDoubts-1].Ago = ds.leads[maxDoubts].Ago
		ds.leads = ds.leads[:maxDoubts]
	}
}
