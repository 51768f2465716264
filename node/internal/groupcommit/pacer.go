// Package groupcommit decides how long a durable write waits for more publishes. A connection waits for its socket (Conn), and
// a journal for its publishers (Writer). Both count from the end of the same write, so their waits do not add up.
//
// A write costs as much CPU as dozens of small messages, and a publish that just misses one waits for two. So the next write waits for
// the publishes that came during the last one, and for those that it has answered to come again. Publishers that wait for their
// answers do that at once, and lose no time. Those that go by a clock do not, and get fewer and larger writes. A lone publisher that
// awaits each answer never waits, nor does a publish after a pause.
package groupcommit

import "time"

// A wait is at most waitFactor times as long as the last write, and at most usualMaxWait unless writes are slow.
const (
	waitFactor   = 3
	usualMaxWait = 4 * time.Millisecond
	maxWait      = 20 * time.Millisecond // a write may have waited for an election
)

// localMaxWait replaces usualMaxWait for a write to the node's own disk. That is time enough for publishers that await
// each answer to come again. All others only lose by the wait, and would take twice as long on a usual network volume.
const localMaxWait = time.Millisecond

// minWait is the shortest wait that is worth a timer, which may take a millisecond in any case.
const minWait = time.Millisecond / 2

// backoffWrites follow two waits in a row that have brought nothing, and hardly wait. So publishers that wait for their answers, in
// changing numbers, lose little.
const backoffWrites = 32

// pacer times the writes of one connection or journal. Its zero value is ready.
type pacer struct {
	// until is the latest time to which the next write may wait for more publishes.
	until time.Time

	// wasted is set if no publishes were arriving when a wait last timed out.
	wasted bool

	// backoff is how many of the next writes hardly wait, because waiting has not paid.
	backoff int
}

// wrote notes the end of a write, and sets how long the next one may wait for more publishes: several times as long as
// this one took, up to usualMax, or only a quarter while waiting does not pay (backoff).
func (p *pacer) wrote(began time.Time, usualMax time.Duration) {
	now := time.Now()
	took := now.Sub(began)
	wait := min(took/4, maxWait)
	if p.backoff > 0 {
		p.backoff--
	} else {
		wait = max(wait, min(waitFactor*took, usualMax))
	}
	p.until = now.Add(wait)
}

// left returns how long the next write may still wait, or 0 if that is not worth a timer.
func (p *pacer) left() time.Duration {
	if left := time.Until(p.until); left >= minWait {
		return left
	}
	return 0
}

// timedOut records that a wait ended before all expected publishes had arrived. coming says whether any were still
// arriving. After two waits in a row without any, the next writes hardly wait.
func (p *pacer) timedOut(coming bool) {
	if p.wasted && !coming {
		p.backoff = backoffWrites
	}
	p.wasted = !coming
}
