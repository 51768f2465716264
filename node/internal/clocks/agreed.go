package clocks

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// neighbourClocks holds the last reading of each neighbour's clock. The monotonic clock carries them forward, so they stay right
// when this node's clock is set, and for a while after a neighbour has gone.
type neighbourClocks struct {
	mu   sync.Mutex
	last map[string]sample
}

// sample says what a neighbour's clock showed, in Unix nanoseconds, at a moment of this node's
// monotonic clock.
type sample struct {
	showed int64
	at     time.Time
}

func (n *neighbourClocks) record(member string, showed int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.last, func(_ string, s sample) bool { return time.Since(s.at) >= trustAfter })
	n.last[member] = sample{showed, time.Now()}
}

// now returns what the neighbours' clocks show.
func (n *neighbourClocks) now() (all []int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.last {
		if age := time.Since(s.at); age < trustAfter {
			all = append(all, s.showed+int64(age))
		}
	}
	return all
}

// Agreed returns the latest time that most clocks have reached, of this node and its neighbours. One fast clock never
// hastens it, and one slow clock delays it only in a mesh of two.
func (w *Watch) Agreed() time.Time {
	all := append(w.neighbours.now(), w.clock.Now())
	slices.Sort(all)
	return time.Unix(0, all[(len(all)-1)/2])
}

// Checked reports whether Agreed may be acted on after a start: a neighbour has answered, or has had the time to.
func (w *Watch) Checked() bool {
	return w.answered.Load() || time.Since(w.began) >= interval || !w.expectsOthers()
}
