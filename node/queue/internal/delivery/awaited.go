package delivery

import (
	"maps"
	"time"
)

// Awaited knows which answers of a channel's consumers a leader has yet to fetch, so that a stopping
// node can stay until then. A leader confirms nothing: it polls for a delivery until it has the
// answer. Times are those of the channel's monotonic clock, and the zero value is ready.
type Awaited struct {
	// until has the deliveries for which a leader will poll, each with the time at which that leader
	// counts as gone.
	until map[Delivery]int64

	// settledAt is when the latest answer counts as stored, unless a leader asks for it again.
	settledAt int64
}

const (
	// pollPatience is how long a leader's next poll is expected. It must outlast an election. With
	// more, stops wait for leaders that have lost interest.
	pollPatience = 10 * time.Second

	// settleTime is how long an answer is kept available after it was passed on. If the reply is lost
	// or the leader changes just then, the next poll must come within this time.
	settleTime = 400 * time.Millisecond
)

// Expect notes that a leader will poll for the answer to a delivery.
func (a *Awaited) Expect(d Delivery, now int64) {
	if a.until == nil {
		a.until = map[Delivery]int64{}
	}
	a.until[d] = now + int64(pollPatience)
}

// Forget reverses Expect.
func (a *Awaited) Forget(d Delivery) { delete(a.until, d) }

// PassedOn notes that an answer is on its way to a leader.
func (a *Awaited) PassedOn(now int64) { a.settledAt = now + int64(settleTime) }

// Polled notes a leader's question, and the claims that it gets.
func (a *Awaited) Polled(asked map[Delivery]bool, claims []Claim, now int64) {
	maps.DeleteFunc(a.until, func(d Delivery, until int64) bool { return asked[d] || until <= now })
	for i := range claims {
		switch c := &claims[i]; c.Outcome {
		case Touched:
			a.Expect(c.Delivery, now)
		case Finished, Requeued:
			a.PassedOn(now)
		}
	}
	if len(a.until) == 0 {
		a.until = nil // a map never shrinks
	}
}

// AnyUnfetched reports whether a leader may lack an answer. running has the deliveries without one.
func (a *Awaited) AnyUnfetched(running map[Delivery]bool, now int64) bool {
	for d, until := range a.until {
		if !running[d] && now < until {
			return true
		}
	}
	return now < a.settledAt
}
