package timetable

import (
	"sync"
	"time"
)

// meetingSteps bounds the search for a common tick. It is enough to follow two daily entries through both seasons of
// their zones.
const meetingSteps = 800

// meetings remembers which entries of a Table are ever due together. A search takes up to milliseconds, a table has
// hundreds of pairs, and each overview of the mesh asks again.
type meetings struct {
	mu sync.Mutex

	// known holds the answers by the indexes of two entries.
	known map[[2]uint16]bool
}

// Meet reports whether the entries with two indexes have a tick in the same second. It may miss one that comes only after
// hundreds of ticks of each.
func (t *Table) Meet(i, j int) bool {
	m, pair := &t.meetings, [2]uint16{uint16(i), uint16(j)}
	m.mu.Lock()
	defer m.mu.Unlock()
	meet, isKnown := m.known[pair]
	if !isKnown {
		if m.known == nil {
			m.known = map[[2]uint16]bool{}
		}
		meet = t.Entries[i].meets(t.Entries[j].times)
		m.known[pair] = meet
	}
	return meet
}

// meets lets each of two times in turn leap to its first tick that is not before the other's.
func (t *times) meets(other *times) bool {
	const allMinutes = 1<<60 - 1
	if t.spec != nil && other.spec != nil && t.zone().String() == other.zone().String() && t.spec.Minute&other.spec.Minute&allMinutes == 0 {
		return false
	}
	at := t.Next(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)) // a fixed day, so that all nodes say the same
	for range meetingSteps {
		next := other.Next(at.Add(-time.Second))
		if next.IsZero() || next.Equal(at) {
			return !next.IsZero()
		}
		at, t, other = next, other, t
	}
	return false
}
