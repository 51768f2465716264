package journal

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// On a full disk publishers wait, so the oldest retained messages of their topics may expire early. They do so only as far as that ends
// the shortage, and not at all if it cannot. Space comes back file by file, so the plan counts files as the maintainer does.

const (
	// shortageCheck is the least time between plans. Each visits all runs in the run loop, but
	// publishers are refused until one has made room.
	shortageCheck = time.Second

	// replicaFreeDelay is how long the other replicas get to free the space of removed history, and
	// to say so. With less, one shortage would cost history twice.
	replicaFreeDelay = 2 * tidyDelay

	// lastingRoom is how long the disk must have room before a shortage counts as ended. With less,
	// the moment of room after each tidying would restart the wait for compaction. With more, history
	// would be removed although publishers are seldom refused.
	lastingRoom = 3 * time.Second
)

// compactionWait records since when a shortage has been left to compaction. That may never end it: in a journal that is
// still written to, as by requeues, new waste replaces the waste that compaction removes.
type compactionWait struct {
	// began is when the shortage was noticed, or history was last removed for it. It is zero without
	// a shortage.
	began time.Time

	// written is how many bytes of entries the replica had applied when the wait for compaction
	// began.
	written int64
}

// bytesWritten returns the total size of the entries that were applied since the start.
func (r *Replica) bytesWritten() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.written
}

// endShortage expires the oldest retained messages early when the disk is nearly full, but only if that frees enough.
// The space that compaction can free counts first. Once the shortage has lasted for replicaFreeDelay, the bytes written
// meanwhile are deducted from that space, because new writes keep using it up.
func (j *Journal) endShortage() {
	if seeded.Sometimes(seeded.ShedHistory, 1) && !j.o.space().HasRoom() {
		plan, _ := j.planSpace()
		j.expireEarly(plan.history)
	}
	begin := time.Now()
	if begin.Before(j.nextShortageCheck) {
		return
	}
	if j.o.space().Lacking() <= 0 {
		if begin.Sub(j.lastShortage) >= lastingRoom {
			j.compaction = compactionWait{}
		}
		return
	}
	j.lastShortage = begin
	if j.compaction.began.IsZero() {
		j.compaction = compactionWait{begin, j.replica.bytesWritten()}
	}
	sleep.Signal(j.replica.wake) // the plan counts on the maintainer, and refused publishes do not wake it
	pause := shortageCheck
	defer func() { j.nextShortageCheck = time.Now().Add(max(pause, pauseFactor*time.Since(begin))) }()
	plan, lacking := j.planSpace()
	if lacking <= 0 || len(plan.history) == 0 {
		return
	}
	if begin.Sub(j.compaction.began) >= replicaFreeDelay {
		plan.renewedWaste = j.replica.bytesWritten() - j.compaction.written
	}
	toFree := max(lacking, j.replica.files.FileSize()/wasteShare+1) // compaction does not start for less
	if oldest, enough := plan.oldestFreeing(toFree); enough {
		j.o.space().Shed(func() map[string]int64 {
			if j.replica.replicated { // wait for the other replicas, or one shortage would cost history twice
				pause = replicaFreeDelay
			}
			if len(oldest) > 0 {
				j.compaction = compactionWait{begin, j.replica.bytesWritten()}
			}
			return j.expireEarly(oldest)
		})
	} else if _, ok := j.shortageLog.Allow("kept"); ok {
		j.o.Log.Warn("the disk is nearly full; retained messages stay, because removing them would not free enough", "dir", j.o.Dir, "lacking_bytes", lacking)
	}
}

// expireEarly ends the retention of runs, and returns how many messages each topic has lost.
func (j *Journal) expireEarly(runs []retainedRun) map[string]int64 {
	ends := map[*Topic]uint64{}
	for _, r := range runs {
		ends[r.topic] = r.end
	}
	lost := map[string]int64{}
	for t, end := range ends {
		removed := t.expireBefore(end)
		if removed > 0 {
			lost[t.Name().Topic] += removed
		}
	}
	return lost
}

// spacePlan holds what the files of a journal are needed for.
type spacePlan struct {
	// size and needed have the total and the needed bytes of each file. A file that cannot be freed
	// has no size.
	size, needed map[string]int64

	// history lists the runs that may expire early, oldest first.
	history []retainedRun

	// renewedWaste is the part of the waste that does not count as a gain, because new writes keep
	// replacing it.
	renewedWaste int64
}

// retainedRun is a run with messages that are only retained.
type retainedRun struct {
	topic *Topic
	file  string

	// end is the sequence number behind the run, where the history begins if the run expires.
	end uint64

	// bytes is the size of the run's messages that are only retained.
	bytes int64

	// time is the newest timestamp in this run and the topic's earlier ones, so sorting by it keeps
	// their order.
	time int64
}

// planSpace prepares the early expiry of retained messages on a full disk. It returns how much of each file is needed
// and which messages may expire, and the bytes that the disk lacks. Both are empty if the files cannot be listed.
func (j *Journal) planSpace() (p spacePlan, lacking int64) {
	r := j.replica
	lackingBefore := j.o.space().Lacking()
	all, err := r.files.Files()
	if err != nil { // the maintainer logs it
		return p, 0
	}
	lacking = min(lackingBefore, j.o.space().Lacking()) // the maintainer may have removed or written a file meanwhile
	p = spacePlan{size: map[string]int64{}, needed: map[string]int64{}}
	for _, f := range all {
		if f.Role != wal.InSnapshot { // snapshots hold no messages
			p.size[f.Name] = f.Size - f.Reserved // preallocated space is no gain: the next write takes it again
		}
	}
	committed, expendable := r.currentState(), j.o.space().Expendable()
	for _, t := range j.allTopics() {
		if state := committed.topics[t.name]; state != nil {
			p.add(t, state, expendable(t.Name().Topic))
		}
	}
	slices.SortStableFunc(p.history, func(a, b retainedRun) int { return cmp.Compare(a.time, b.time) })
	return p, lacking
}

// add adds a topic's runs to the plan. If the topic is expendable, its history may be chosen to expire early.
func (p *spacePlan) add(t *Topic, committed *topicState, expendable bool) {
	t.mu.Lock()
	retains := t.retention.Keeps()
	t.mu.Unlock()
	n, newest := committed.needOnDisk(), int64(0)
	for _, r := range committed.runTable.all() {
		needed, unfinished := r.bytesFor(n.neededIn(r.first, r.end)), r.bytesFor(n.unfinishedIn(r.first, r.end))
		newest = max(newest, r.newest) // never decreases, so sorting by time keeps the runs of a topic in order
		p.needed[r.at.File] += needed
		if unfinished > 0 && r.health.Load() != intact { // the run cannot be copied, so its file cannot be freed
			delete(p.size, r.at.File)
		}
		if expendable && retains && needed > unfinished {
			p.history = append(p.history, retainedRun{t, r.at.File, r.end, needed - unfinished, newest})
		}
	}
}

// freeable returns the bytes that compacting a file would free. That is 0 if half or more of the
// file is needed, because such a file is not compacted.
func (p *spacePlan) freeable(file string) int64 {
	if !isSparse(p.needed[file], p.size[file]) {
		return 0
	}
	return p.size[file] - p.needed[file]
}

// oldestFreeing returns the oldest runs of history that must expire so that compaction can free so many bytes. enough
// is false if all history does not suffice. It subtracts those runs from the plan.
func (p *spacePlan) oldestFreeing(bytes int64) (oldest []retainedRun, enough bool) {
	var waste int64
	for file := range p.size {
		waste += p.freeable(file)
	}
	bytes -= max(waste-p.renewedWaste, 0) // compaction frees this much for good, even if nothing expires
	n := 0
	for ; bytes > 0 && n < len(p.history); n++ {
		r := p.history[n]
		before := p.freeable(r.file)
		p.needed[r.file] -= r.bytes
		bytes -= p.freeable(r.file) - before
	}
	return p.history[:n], bytes <= 0
}
