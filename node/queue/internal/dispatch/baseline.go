package dispatch

import (
	"cmp"
	"time"
)

// baseline describes the latest answers of all consumers of a channel. They are measured by this one
// scale, so that equal consumers get equal loads, whatever each has done before.
type baseline struct {
	// took is the moving average of the time from a delivery to its FIN, or 0 before the first.
	took time.Duration

	// shortest is about the least of those times. Only messages that were alone raise it, so it
	// includes no wait in a queue.
	shortest time.Duration

	// position is the moving average of how many unanswered messages a consumer had at a delivery,
	// that one included (Answer.Position). pace divides took by it to get the time per message.
	position float32

	// batched is the share of the latest messages that were finished together with others.
	batched float32
}

const (
	// unknownJob is the duration that is assumed for a job until a consumer has answered. A shorter
	// one makes new consumers look stalled; a longer one overstates their queues.
	unknownJob = 100 * time.Millisecond

	// averagedAnswers is the number of answers over which the averages fade. With fewer they jump
	// with each job; with more they follow a change late.
	averagedAnswers = 16

	// outlierFactor caps one sample at this multiple of the average. If it is higher, one long job
	// hides the next; if it is lower, the average follows slower jobs late.
	outlierFactor = 4
)

// finished adds an answer to the averages. gap is how long its recipient had been silent before it.
func (b *baseline) finished(a Answer, gap time.Duration) {
	if b.took == 0 {
		*b = baseline{took: a.Took, shortest: a.Took, position: float32(a.Position)}
	}
	b.took += (min(a.Took, outlierFactor*b.took+averagedAnswers) - b.took) / averagedAnswers
	b.position += (float32(a.Position) - b.position) / averagedAnswers
	if a.Position == 1 {
		b.shortest += b.shortest/(2*averagedAnswers) + 1
	}
	b.shortest = min(b.shortest, a.Took)

	var batched float32
	if b.isBatched(a, gap) {
		batched = 1
	}
	b.batched += (batched - b.batched) * float32(min(a.Count, averagedAnswers/2)) / averagedAnswers
}

// isBatched reports whether a FIN seems to be one of a batch: gap, the time since the previous
// answer, is much shorter than if the consumer finished its messages one by one.
func (b *baseline) isBatched(a Answer, gap time.Duration) bool {
	steadyGap := a.Took / time.Duration(a.Position)
	return gap <= min(steadyGap/8, b.shortest/2)
}

// pace returns by how much each unanswered message is taken to delay a new one.
func (b *baseline) pace() time.Duration {
	if b.took == 0 {
		return unknownJob
	}
	return max(time.Duration(float32(b.took)/b.position), 1)
}

// inBatches reports whether the consumers collect messages, and finish them together. The one that
// holds the most is then the next to finish.
func (b *baseline) inBatches() bool { return b.batched > 0.6 }

// silence returns for how long a consumer may hold messages without answering before it counts as
// stalled: the average time to a FIN, or unknownJob before the first.
func (b *baseline) silence() time.Duration { return cmp.Or(b.took, unknownJob) }

// isQuick reports whether the consumers work off a queue sooner than another node could help.
func (b *baseline) isQuick() bool { return b.pace() < quickJob && b.shortest < quickJob }
