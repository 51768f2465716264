package dispatch

import "time"

// pace learns from a consumer's answers how fast it works.
//
// The protocol does not say how many messages a consumer handles at once. It need not: a message that had p-1 others before it and took t
// shows a pace of t/p. That is the time of a job for a serial consumer, and a hundredth of it for one that keeps 100 handlers busy.
type pace struct {
	perMessage      time.Duration // by which each unanswered message delays a new one; 0 if that is not known
	took, positions float64       // sums over the latest answers, in which older ones fade
	outliers        int           // answers in a row that came after a silence far beyond the pace
	heardAt         time.Duration // of its last answer, or when it stopped being idle

	// A consumer that is silent and then answers all its messages at once, twice in a row, collects batches. It is not busy while it does
	// so. Once proves nothing: a serial consumer does the same after a long job.
	burst    burst
	batch    int           // the size of its last batch; 0 if its last answers were none
	interval time.Duration // the silence before that
}

// burst is a series of answers in quick succession.
type burst struct {
	began, silence time.Duration
	held, answered int
	followsBatch   bool
}

const (
	unknownPace = 100 * time.Millisecond // before any consumer of the channel has answered

	fade          = 15.0 / 16
	outlierFactor = 4 // one long job must not make a consumer seem slow
	trustOutliers = 3 // but this many in a row mean that its jobs have changed

	minBatch     = 4
	minInterval  = 50 * time.Millisecond // below it, a burst is only how a fast consumer's answers arrive
	burstDivisor = 16                    // a burst lasts for up to this fraction of the silence before it
)

// finished learns from a message that was finished. It precedes answered.
func (p *pace) finished(took time.Duration, position int, now time.Duration) {
	if limit := outlierFactor * p.perMessage; limit > 0 {
		if took > limit*time.Duration(position) && now-p.heardAt > limit {
			p.outliers++
		} else {
			p.outliers = 0
		}
		if p.outliers < trustOutliers {
			took = min(took, limit*time.Duration(position))
		} else {
			p.took, p.positions, p.outliers = 0, 0, 0
		}
	}
	p.took, p.positions = p.took*fade+float64(took), p.positions*fade+float64(position)
	p.perMessage = max(time.Duration(p.took/p.positions), 1)
}

// answered learns from n answers of a consumer that held some messages, these included.
func (p *pace) answered(n, held int, now time.Duration) {
	b := &p.burst
	if now-b.began >= b.silence/burstDivisor {
		*b = burst{began: now, silence: now - p.heardAt, held: held, followsBatch: b.isBatch()}
		if !b.followsBatch || b.silence < minInterval || held < minBatch {
			p.batch, p.interval = 0, 0
		}
	}
	b.answered += n
	if b.followsBatch && b.isBatch() {
		p.batch, p.interval = b.answered, b.silence
	}
	p.heardAt = now
}

// isBatch reports whether the burst has answered most of the messages. The others may have come while the batch was being written.
func (b *burst) isBatch() bool {
	return b.silence >= minInterval && b.answered >= minBatch && 4*b.answered >= 3*b.held
}

// atOnce returns how many messages the consumer is known to start at once, given for how long it has been silent.
func (p *pace) atOnce(silence time.Duration) int {
	if silence >= 2*p.interval {
		return 1
	}
	return p.batch + p.batch/4 // a batch that ends with a timer varies in size
}

// usualSilence returns for how long the consumer may be silent without being late.
func (p *pace) usualSilence() time.Duration {
	if p.perMessage == 0 {
		return unknownPace
	}
	return max(p.perMessage, 2*p.interval)
}
