package journal

import (
	"runtime"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/pace"
)

const (
	gatherTurns = 500 // yields while waiting for publishers: about 0.1 ms, a fraction of an fsync
	burstTurns  = 100 // without a new one, which end a burst
)

// crowd counts who waits for an entry.
type crowd struct {
	waiters  int // publishers and others
	messages int
}

// reaches compares by either count. The same clients come back as fewer waiters if they use fewer topics, and with fewer messages if their
// batches differ.
func (c crowd) reaches(other crowd) bool {
	return c.waiters >= other.waiters || other.messages > 0 && c.messages >= other.messages
}

func (j *Journal) nextCrowd() (c crowd, full bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.entries[0].crowd, j.entries[0].isFull()
}

func (j *Journal) isAwaited() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.entries[0].crowd.waiters > 0 || j.ended != nil
}

func (j *Journal) hasGathered() bool {
	c, full := j.nextCrowd()
	return full || c.reaches(j.expected)
}

// expectMore follows a write of a replicated journal. If the next waited only for as many as this one has answered, publishers would form two
// halves that take turns, and each would pay two round trips between nodes.
func (j *Journal) expectMore(began time.Time) {
	meanwhile, _ := j.nextCrowd()
	j.expected.waiters += meanwhile.waiters
	j.expected.messages += meanwhile.messages
	j.pacer.Wrote(began)
}

// gather waits for the publishers of the next entry. See package pace.
func (j *Journal) gather() {
	if j.o.Lazy {
		return
	}
	if left := j.pacer.Left(); left > 0 {
		j.sleepForPublishers(left)
	} else {
		j.spinForPublishers()
	}
	j.awaitBurst()
}

func (j *Journal) sleepForPublishers(limit time.Duration) {
	var timeout <-chan time.Time
	var lastCame time.Duration
	for begin := time.Now(); !j.hasGathered(); {
		startTimer(&timeout, limit)
		select {
		case <-j.wake:
			lastCame = time.Since(begin)
		case <-timeout:
			j.pacer.RanOut(lastCame > limit/2)
			return
		}
	}
}

func (j *Journal) spinForPublishers() {
	begin := time.Now()
	for turn := 0; turn < gatherTurns && !j.hasGathered() && time.Since(begin) < pace.Shortest; turn++ {
		runtime.Gosched()
	}
}

// awaitBurst yields for as long as that brings more publishers. A connection starts one for each of its topics, and the scheduler runs
// the writer that the first has woken ahead of the others. They may wait on another core, so a journal with many busy topics is more patient.
func (j *Journal) awaitBurst() {
	patience := 1
	if j.lastTopics > 2 {
		patience = burstTurns
	}
	var seen crowd
	for begin, quiet := time.Now(), 0; time.Since(begin) < pace.Shortest; runtime.Gosched() {
		now, full := j.nextCrowd()
		quiet++
		if now != seen {
			seen, quiet = now, 0
		}
		if full || quiet == patience {
			return
		}
	}
}
