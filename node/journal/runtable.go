package journal

import (
	"cmp"
	"iter"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// runTable says where the messages of a topic lie on this node's disk. Entries add runs at its end; only the maintainer removes and replaces them.
type runTable struct {
	topic string

	// mu guards the fields below. No other lock is taken while it is held.
	mu sync.Mutex

	// runs are sorted by sequence number, and do not overlap. Readers keep the slice without the
	// lock, so it is only appended to or replaced.
	runs []*run

	// deferred lists the messages that were published with a delay. They lie among the others until a
	// cursor reads them, and must not count as waiting meanwhile.
	deferred pendingSet

	// earliest is a lower bound of the due times in deferred.
	earliest int64

	// nextPrune is the earliest time at which countDeferred may again remove due messages from
	// deferred.
	nextPrune time.Time
}

// add appends a newly published run, and lists its deferred messages, so that they do not count as waiting.
func (s *runTable) add(r *run, deferred []change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs = append(s.runs, r)
	s.deferred.update(deferred)
	for _, c := range deferred {
		s.earliest = min(s.earliest, c.due)
	}
}

// all returns the runs. The caller must not change the list.
func (s *runTable) all() []*run {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clip(s.runs)
}

func (s *runTable) clone() *runTable {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &runTable{topic: s.topic, runs: slices.Clip(s.runs), deferred: s.deferred.clone()}
}

// runsFrom returns the runs that end after a sequence number.
func runsFrom(runs []*run, number uint64) []*run {
	return runs[sort.Search(len(runs), func(i int) bool { return runs[i].end > number }):]
}

// find returns the run with a message, or else the next one. It skips lost runs, and returns nil at the end.
func (s *runTable) find(number uint64) *run {
	for _, r := range runsFrom(s.all(), number) {
		if r.health.Load() != unrecoverable {
			return r
		}
	}
	return nil
}

// has reports whether a run is still in use. Otherwise its file may be gone.
func (s *runTable) has(r *run) bool {
	runs := runsFrom(s.all(), r.first)
	return len(runs) > 0 && runs[0] == r
}

// replace removes some runs and inserts others, in one step for readers.
func (s *runTable) replace(gone map[*run]bool, added []*run) {
	s.mu.Lock()
	defer s.mu.Unlock()
	runs := make([]*run, 0, len(s.runs)-len(gone)+len(added)) // a new list, because readers have the old one
	for _, r := range s.runs {
		if !gone[r] {
			runs = append(runs, r)
		}
	}
	if s.runs = append(runs, added...); len(added) > 0 {
		slices.SortFunc(s.runs, byFirst)
	}
}

func byFirst(a, b *run) int { return cmp.Compare(a.first, b.first) }

// forgetDeferred prunes the list of deferred messages, in whole blocks: those that are no longer kept, and those that are
// read and due. Retained messages stay listed until they are due, because a replay may read them again.
func (s *runTable) forgetDeferred(clock *message.Clock, n *neededSet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := clock.Now()
	s.deferred.blocks = slices.DeleteFunc(s.deferred.blocks, func(b *block) bool { return b.last < n.from || (b.last < n.unread && b.latest <= now) })
	s.deferred.count = countIn(s.deferred.blocks)
}

// manySpans is the number of dropped spans beyond which countDeferred visits the deferred messages instead of the spans.
const manySpans = 512

// countDeferred counts the messages with sequence numbers in [from, to) that were published with a delay and are not
// due yet. The longer s.deferred is, the less often due messages are pruned from it, so they may count a moment longer.
func (s *runTable) countDeferred(clock *message.Clock, h *header, from, to uint64) (n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.deferred.count == 0 {
		return 0
	}
	if now := time.Now(); s.earliest <= clock.At(now) && !now.Before(s.nextPrune) {
		_, s.earliest = s.deferred.takeDue(clock.At(now))
		s.nextPrune = now.Add(pauseAfterScan(&s.deferred))
	}
	if h.dropped.len > manySpans { // counting each of that many ranges would decode the blocks again and again
		for range s.deferred.undropped(h, from, to) {
			n++
		}
		return n
	}
	for from, to := range h.undropped(from, to) {
		n += int64(s.deferred.countBetween(from, to))
	}
	return n
}

// deferredIn yields the messages with sequence numbers in [from, to) that were published with a
// delay, and are neither due nor dropped. It works on a copy, so the caller may release its locks
// before it iterates.
func (s *runTable) deferredIn(clock *message.Clock, h header, from, to uint64) iter.Seq[pending] {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, now := s.deferred.clone(), clock.Now()
	return func(yield func(pending) bool) {
		for p := range all.undropped(&h, from, to) {
			if p.due > now && !yield(p) {
				return
			}
		}
	}
}

// undropped returns the messages with sequence numbers in [from, to) that their topic has not dropped.
func (s *pendingSet) undropped(h *header, from, to uint64) iter.Seq[pending] {
	return func(yield func(pending) bool) {
		var dropped span
		for p := range s.between(from, to) {
			if dropped.to < p.number {
				dropped, _ = h.dropped.next(p.number)
			}
			if p.number < dropped.from && !yield(p) {
				return
			}
		}
	}
}

// pauseAfterScan returns about twenty times the duration of s.takeDue, so that such scans take little of the CPU.
func pauseAfterScan(s *pendingSet) time.Duration {
	return time.Duration(len(s.blocks)) * time.Microsecond
}
