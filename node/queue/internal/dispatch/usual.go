package dispatch

import (
	"cmp"
	"time"
)

// usual describes the latest answers of all consumers of a channel. They are measured by this one scale, so that equal
// consumers get equal loads, whatever each has done before.
type usual struct {
	took     time.Duration // from a delivery to its FIN; 0 before the first
	shortest time.Duration // of those times; only messages that were alone raise it, so it includes no queue
	position float32       // of the finished messages
	batched  float32       // the share of the messages that were finished together with others
}

const (
	unknownJob    = 100 * time.Millisecond // assumed until a consumer has answered
	memory        = 16                     // answers, over which the averages fade
	outlierFactor = 4                      // one long job must not hide the next
)

func (u *usual) finished(a Answer, gap time.Duration) {
	if u.took == 0 {
		*u = usual{took: a.Took, shortest: a.Took, position: float32(a.Position)}
	}
	u.took += (min(a.Took, outlierFactor*u.took+memory) - u.took) / memory
	u.position += (float32(a.Position) - u.position) / memory
	if a.Position == 1 {
		u.shortest += u.shortest/(2*memory) + 1
	}
	u.shortest = min(u.shortest, a.Took)

	var batched float32
	if u.isBatched(a, gap) {
		batched = 1
	}
	u.batched += (batched - u.batched) * float32(min(a.Count, memory/2)) / memory
}

// isBatched reports whether an answer has followed the one before much sooner than in a steady flow.
func (u *usual) isBatched(a Answer, gap time.Duration) bool {
	steadyGap := a.Took / time.Duration(a.Position)
	return gap <= min(steadyGap/8, u.shortest/2)
}

// pace returns by how much each unanswered message is taken to delay a new one.
func (u *usual) pace() time.Duration {
	if u.took == 0 {
		return unknownJob
	}
	return max(time.Duration(float32(u.took)/u.position), 1)
}

// inBatches reports whether the consumers collect messages, and finish them together. The one that holds the most is
// then the next to finish.
func (u *usual) inBatches() bool { return u.batched > 0.6 }

// silence returns for how long a consumer may owe an answer without being late.
func (u *usual) silence() time.Duration { return cmp.Or(u.took, unknownJob) }

// isQuick reports whether the consumers work off a queue sooner than another node could help.
func (u *usual) isQuick() bool { return u.pace() < quickJob && u.shortest < quickJob }
