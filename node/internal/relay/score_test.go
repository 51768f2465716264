package relay

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"
)

// The tolerances of the comparison.
const (
	fewerDone     = 0.1  // of the jobs that the reference completes
	longerWait    = 0.25 // of the reference's mean wait, plus the slack
	longerTail    = 0.5  // of the 99th percentile of the reference's wait, plus the slack and a job
	moreRepeats   = 0.25 // of the reference's repeats for each job that has run, plus rareRepeats
	rareRepeats   = 0.01
	afterFailures = 3 * time.Second
)

// slack returns the wait that does not count: a quarter of a job, an offer and a pull, and a few seconds after failures.
func slack(plain *stage) time.Duration {
	slack := plain.meanJob/4 + 2*plain.roundTrip + ms
	if plain.failures > 0 {
		slack += afterFailures
	}
	return slack
}

// result is what the source node of some jobs cares for. A job waits until it is first completed or
// the workload ends, less its own time.
type result struct {
	done         int
	wait, tail   time.Duration // the mean and the 99th percentile
	ran, repeats int           // the first and the further runs of jobs, without those that the worker has failed
}

func (s *stage) result(doneBy time.Duration) (r result) {
	waits := make([]time.Duration, len(s.jobs))
	for i, j := range s.jobs {
		end := s.length
		if s.done[i] != 0 && s.done[i] <= doneBy {
			r.done++
			end = min(end, s.done[i])
		}
		waits[i] = max(end-max(j.published, j.notBefore)-j.takes, 0)
		r.wait += waits[i]
	}
	r.wait /= time.Duration(len(waits))
	slices.Sort(waits)
	r.tail = waits[len(waits)*99/100]

	hasRun := make([]bool, len(s.jobs))
	for _, a := range s.attempts {
		switch {
		case !a.succeeds || a.began > s.length:
		case hasRun[a.job]:
			r.repeats++
		default:
			hasRun[a.job] = true
			r.ran++
		}
	}
	return r
}

func (r *result) add(other result) {
	r.done += other.done
	r.wait += other.wait
	r.tail += other.tail
	r.ran += other.ran
	r.repeats += other.repeats
}

// repeatRate returns the repeats for each job that has run. Their number would count against the side that runs more jobs.
func (r result) repeatRate() float64 { return float64(r.repeats) / float64(max(r.ran, 1)) }

// score sums up the results of some variants of a workload.
type score struct {
	ours, plain          result
	waitSlack, tailSlack time.Duration
}

func (s *score) add(t *testing.T, w *workload) {
	plain := newStage(w)
	plain.play(newReference(plain), w.length)
	until := w.length + slack(plain)
	s.count(playOnMesh(t, w, until).result(until), plain)
}

// count adds a result, and the run that it is compared with.
func (s *score) count(ours result, plain *stage) {
	s.ours.add(ours)
	s.plain.add(plain.result(plain.length))
	s.waitSlack += slack(plain)
	s.tailSlack += slack(plain) + plain.meanJob
}

// loss says how much worse than the reference the mesh does by one measure.
type loss struct {
	measure string
	excess  float64 // 0 is as good as the reference, and 1 the most that is tolerated
}

func (l loss) String() string { return fmt.Sprintf("%s %.1f", l.measure, l.excess) }

// worst returns the measure by which the mesh does worst.
func (s *score) worst() loss {
	ours, plain := s.ours, s.plain
	return slices.MaxFunc([]loss{
		{"done", float64(plain.done-ours.done) / (fewerDone * float64(plain.done+1))},
		{"wait", float64(ours.wait-plain.wait) / float64(scaled(plain.wait, longerWait)+s.waitSlack)},
		{"tail", float64(ours.tail-plain.tail) / float64(scaled(plain.tail, longerTail)+s.tailSlack)},
		{"repeats", (ours.repeatRate() - plain.repeatRate()) / (moreRepeats*plain.repeatRate() + rareRepeats)},
	}, func(a, b loss) int { return cmp.Compare(a.excess, b.excess) })
}

func (s *score) loses() bool { return s.worst().excess > 1 }

func (s *score) String() string {
	ours, plain := s.ours, s.plain
	return fmt.Sprintf("%v: done %d beside %d, wait %v beside %v, tail %v beside %v, repeats %d beside %d", s.worst(), ours.done, plain.done,
		ours.wait.Round(ms/10), plain.wait.Round(ms/10), ours.tail.Round(ms/10), plain.tail.Round(ms/10), ours.repeats, plain.repeats)
}
