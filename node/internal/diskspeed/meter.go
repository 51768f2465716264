package diskspeed

import (
	"sync"
	"sync/atomic"
	"time"
)

// timePerByte is what a sync may take for each byte that it stores, which makes 25 MB a second. Only the
// rest of its time counts, so that a busy disk does not pass for a slow one.
const timePerByte = 40 * time.Nanosecond

// reading describes one period.
type reading struct {
	// syncs and total are the number of the syncs that have ended, and the sum of their times.
	syncs int
	total time.Duration

	// stalled is how long calls have been waiting while no sync has ended.
	stalled time.Duration
}

// meter measures the calls of all goroutines to one disk.
type meter struct {
	// written counts the bytes of all writes that have ended.
	written atomic.Int64

	// mu guards all other fields.
	mu sync.Mutex

	current reading

	// pending counts the calls that are under way.
	pending int

	// waitingSince is when pending last left zero or a sync ended, whichever is later.
	waitingSince time.Time
}

// begin records the start of a call. endSync or endWrite must follow.
func (m *meter) begin() time.Time {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pending++; m.pending == 1 {
		m.waitingSince = now
	}
	return now
}

// endSync records the end of a call that has waited for the disk to store some bytes.
func (m *meter) endSync(began time.Time, bytes int64) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending--
	m.waitingSince = now
	m.current.syncs++
	m.current.total += max(0, now.Sub(began)-time.Duration(bytes)*timePerByte)
}

// endWrite records the end of a write. A quick one has only reached the page cache, and proves nothing.
func (m *meter) endWrite(began time.Time, bytes int64) {
	if time.Since(began) >= slowSync {
		m.endSync(began, bytes)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending--
}

// take ends a period, and returns it.
func (m *meter) take() reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.current
	m.current = reading{}
	if m.pending > 0 {
		r.stalled = time.Since(m.waitingSince)
	}
	return r
}
