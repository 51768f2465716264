package diskspace

import (
	"sync"
	"time"
)

// usagePatience is how long a caller that needs no disk waits for a measurement of the topics.
const usagePatience = 100 * time.Millisecond

// inquiry renews a figure for the callers that must go on while the disk hangs, as a network volume may: publishes
// and health checks. They make do with the old figure, which may admit a batch but never refuses one. A
// batch that overflows to disk still meets StopRoom, which uses no inquiry.
type inquiry struct {
	// mu guards the fields below.
	mu sync.Mutex

	// ended is closed at the end of the measurement that is under way. It is nil if there is none.
	ended chan struct{}

	// due is when callers stop waiting for that one.
	due time.Time

	// wasSlow is set if the last measurement exceeded the patience. Nobody then waits for the next.
	wasSlow bool
}

// await calls measure on a goroutine of its own, unless such a call is under way. It returns when that has ended or
// has taken longer than patience.
func (q *inquiry) await(patience time.Duration, measure func()) {
	ended, due := q.begin(patience, measure)
	if wait := time.Until(due); wait > 0 {
		select {
		case <-ended:
		case <-time.After(wait):
		}
	}
}

func (q *inquiry) begin(patience time.Duration, measure func()) (ended <-chan struct{}, due time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended != nil {
		return q.ended, q.due
	}
	began := time.Now()
	q.ended, q.due = make(chan struct{}), began.Add(patience)
	if q.wasSlow {
		q.due = began
	}
	go func() {
		measure()
		q.mu.Lock()
		defer q.mu.Unlock()
		close(q.ended)
		q.ended, q.wasSlow = nil, time.Since(began) > patience
	}()
	return q.ended, q.due
}
