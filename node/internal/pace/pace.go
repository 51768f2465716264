// Package pace says how long a durable write waits for more publishes. Connections and journals follow the same rule, and count from the
// end of the same write, so their waits do not add up.
//
// A write costs as much CPU as dozens of small messages, and a publish that just misses one waits for two. So the next write waits for
// the publishes that came during the last one, and for those that it has answered to come again. Publishers that wait for their
// answers do that at once, and lose no time. Those that go by a clock do not, and get fewer and larger writes. A lone publisher that
// awaits each answer never waits, nor does a publish after a pause.
package pace

import "time"

// A wait is at most factor times as long as the last write, and at most longest unless writes are slow.
const (
	factor  = 3
	longest = 4 * time.Millisecond
	utmost  = 20 * time.Millisecond // a write may have waited for an election
)

// Shortest is the shortest wait that is worth a timer, which may take a millisecond in any case.
const Shortest = time.Millisecond / 2

// hastyWrites follow two waits in a row that have brought nothing, and hardly wait. So publishers that wait for their answers, in
// changing numbers, lose little.
const hastyWrites = 32

// Pacer times the writes of one connection or journal. Its zero value is ready.
type Pacer struct {
	until  time.Time
	inVain bool // was the last wait
	hasty  int  // writes
}

// Wrote notes the end of a write.
func (p *Pacer) Wrote(began time.Time) {
	now := time.Now()
	took := now.Sub(began)
	wait := min(took/4, utmost) // which is worth it for a slow write in any case
	if p.hasty > 0 {
		p.hasty--
	} else {
		wait = max(wait, min(factor*took, longest))
	}
	p.until = now.Add(wait)
}

// Left returns how long the next write may still wait, or 0 if that is not worth a timer.
func (p *Pacer) Left() time.Duration {
	if left := time.Until(p.until); left >= Shortest {
		return left
	}
	return 0
}

// RanOut notes the end of a wait that did not get all expected publishes, and whether they were still coming.
func (p *Pacer) RanOut(coming bool) {
	if p.inVain && !coming {
		p.hasty = hastyWrites
	}
	p.inVain = !coming
}
