package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Every replica looks after its own disk, in the background. A file is removed when neither the log, the state nor one of the last two
// snapshots needs it: if the newest snapshot is damaged, the one before it and the log since then restore everything.
//
//   - A busy journal saves a snapshot for each file of log. It copies messages forward only if they hold much space that is not needed, or
//     lie in very many small runs. So a backlog that is worked off in order is written once.
//   - A few seconds after the traffic has ended, or when the disk is full, it tidies: it copies the messages out of all files that are less
//     than half needed, and saves two snapshots that take the place of the whole log.
//   - An idle journal saves a snapshot however small it is: damage to an entry that a snapshot covers costs only the messages in it, and a
//     replica fetches those from another node.

const (
	// fileBytes is the full size of a file; see footprint.go for smaller ones. Space comes back file by
	// file, so larger ones hold it for longer. Smaller ones mean more files and more snapshots.
	fileBytes = 64 << 20

	// roundPause is the least pause between rounds. Every entry wakes the maintainer, so a shorter
	// one costs CPU. A longer one frees space later.
	roundPause = 250 * time.Millisecond

	// pauseFactor is the pause after a scan as a multiple of its duration, which bounds the share of
	// a core that scans take.
	pauseFactor = 20

	// tidyDelay is the time between checks whether to tidy, and the pause after a failure. A shorter
	// one takes a lull for the end of traffic, and a longer one keeps the waste.
	tidyDelay = 5 * time.Second

	// tidyStep is the time between the two snapshots of a tidying, in which other members get the
	// last entries. One that misses them needs a snapshot.
	tidyStep = time.Second

	// idleDelay is the time without work after which the last entries get a snapshot. A shorter one
	// writes more snapshots, and a longer one leaves the entries exposed to damage.
	idleDelay = 30 * time.Second

	// quietShare defines a quiet journal: it has written at most fileBytes/quietShare since the last
	// check.
	quietShare = 64

	// wasteShare defines the waste that is worth tidying: more than fileBytes/wasteShare.
	wasteShare = 16

	// manySegments is the number of log files beyond which the journal tidies at once, to empty the
	// log.
	manySegments = 32

	// fewSmallRuns is the number of small runs from which a follower leaves its log in the page
	// cache, because a merge will soon read them.
	fewSmallRuns = 1000
)

// maintainer frees the space of a replica and repairs its runs.
type maintainer struct {
	*Replica

	// held maps each *Hold to a function that returns the files which it pins.
	held sync.Map

	// work guards the fields below. It is held for a whole round, and while a leader's snapshot is
	// adopted.
	work sleep.Mutex

	// closed makes Adopt refuse, because the files are closed or about to be.
	closed bool

	// out is the data file to which copied and fetched runs are appended. It is nil until one is
	// needed, and after a failed write.
	out *wal.DataFile

	// snapshotFiles caches which files each snapshot refers to, by its id. They must not be removed.
	snapshotFiles map[string]fileSet

	// staged lists the runs that were fetched for a leader's snapshot which is not installed yet, so
	// that their files stay and a retry reuses them. It is nil if there are none.
	staged *state

	// nextTidyCheck is when shouldTidy next looks at the waste. It is zero while no check is planned.
	nextTidyCheck time.Time

	// writtenAtCheck is Replica.written from when shouldTidy last considered a compaction. The bytes
	// written since then tell whether the journal is quiet.
	writtenAtCheck int64

	// writtenAtSave is Replica.written at the last snapshot. The difference decides when the next is
	// due.
	writtenAtSave int64

	// snapshotsDue is how many snapshots remain to be saved after a full compaction (tidy). It starts
	// at two, because a file can go only when neither of the last two snapshots needs it.
	snapshotsDue int

	// nextSnapshotAt is the time before which rounds neither free space nor save a snapshot. It is
	// set after a failure, and between the two snapshots that follow a full compaction (tidy).
	nextSnapshotAt time.Time

	// unmergedRuns is how many small runs the last merge has left. Only those beyond it count towards
	// the next.
	unmergedRuns int

	// largestFile is the size of the largest file with needed messages, when they were last listed.
	largestFile int64

	// nextRepairAt is the earliest time to retry after a repair has failed.
	nextRepairAt time.Time

	// repairPoints has, for each topic under repair, the state as of which other members are asked;
	// see indexFor.
	repairPoints map[*runTable]repairPoint

	logLimit loglimit.Limiter
}

// run works in rounds as long as there is something to do, until ctx is done.
func (k *maintainer) run(ctx context.Context) {
	for k.rest(ctx, roundPause); ctx.Err() == nil; k.rest(ctx, roundPause) {
		select {
		case <-k.hurry: // this round serves it
		default:
		}
		pause, next := k.round(ctx)
		switch {
		case len(k.hurry) > 0:
		case next.IsZero():
			k.idle(ctx)
		case k.rest(ctx, pause-roundPause):
			k.awaitWork(ctx, time.Until(next)-roundPause)
		}
	}
}

// rest pauses for d, and reports whether it has. It ends early if ctx is done or a round is urgent, and leaves that
// signal for the next rest.
func (k *maintainer) rest(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-k.hurry:
		sleep.Signal(k.hurry)
	case <-ctx.Done():
	}
	return false
}

// awaitWork blocks until the maintainer is woken, ctx is done or limit has passed.
func (k *maintainer) awaitWork(ctx context.Context, limit time.Duration) {
	select {
	case <-k.wake:
	case <-ctx.Done():
	case <-time.After(limit):
	}
}

// idle waits for work, and saves a snapshot if none comes soon.
func (k *maintainer) idle(ctx context.Context) {
	for long := time.After(idleDelay); ; {
		select {
		case <-k.wake:
			return
		case <-ctx.Done():
			return
		case <-long:
			k.saveIdle()
		}
	}
}

// saveIdle saves a snapshot, unless the newest one has all entries, or is large and lacks only a few.
func (k *maintainer) saveIdle() {
	k.work.Lock()
	defer k.work.Unlock()
	u, snapshots := k.sweep(), k.files.Snapshots()
	if u.index == 0 || (len(snapshots) > 0 && snapshots[0].Index >= u.index) {
		return
	}
	if len(snapshots) > 0 && snapshots[0].Size > max(k.o.fileBytes/quietShare, u.written-k.writtenAtSave) { // deferred messages can make it large
		return
	}
	if saved, err := k.save(u, k.logForMembers()); err != nil {
		k.o.Log.Warn("failed to save a snapshot of an idle journal", "dir", k.o.Dir, "err", err) // the log still has everything
	} else if saved {
		sleep.Signal(k.wake) // the files of an older one may be free now
	}
}

func (k *maintainer) close() {
	k.work.Lock()
	defer k.work.Unlock()
	k.closed = true
	k.closeData()
}

// round does one pass of background upkeep: it repairs unreadable messages, frees disk space and refills the spare
// file. It returns when the next round is due if nothing wakes the maintainer, or zero, and the least pause before such a round.
func (k *maintainer) round(ctx context.Context) (pause time.Duration, next time.Time) {
	k.work.Lock()
	defer k.work.Unlock()
	begin := time.Now()
	u := k.sweep()
	pause = min(max(pauseFactor*time.Since(begin), roundPause), tidyDelay)
	k.repair(ctx, u.unreadable)
	if len(u.unreadable) > 0 {
		u = k.sweep()
	}
	k.sizeFiles(u.total)
	busy, err := true, error(nil) // if it is too early for freeSpace, another round must follow
	if !begin.Before(k.nextSnapshotAt) {
		busy, err = k.freeSpace(ctx, u)
	}
	if k.snapshotsDue > 0 && k.hasSmallFiles() && !time.Now().Before(k.nextSnapshotAt) {
		sleep.Signal(k.hurry) // a tidying frees its files only in the end, so the writer has to wait for all of it
	} else {
		k.setPace(u.written)
	}
	k.keepSpare(u.total, k.largestFile)
	if isFollower := k.journal() == nil; isFollower && u.small < fewSmallRuns {
		k.files.SpareCache() // evicts the log from the page cache, since no delivery or merge will read it soon
	}
	if err != nil && ctx.Err() == nil {
		k.o.Counters.Failures.Add(1)
		k.o.Log.Error("failed to free space of the journal", "dir", k.o.Dir, "err", err)
		k.nextSnapshotAt = time.Now().Add(tidyDelay)
		k.nextTidyCheck = k.nextSnapshotAt // even if the journal is idle from now on
	}
	switch {
	case busy || err != nil || len(u.unreadable) > 0 || k.snapshotsDue > 0:
		return pause, begin
	case !k.nextTidyCheck.IsZero() && k.isShortOfSpace(): // others may free space, and do not wake the maintainer
		return pause, begin
	case k.spare.used.Load(): // publishers wait until it is filled again
		return max(pause, tidyStep), begin
	}
	return pause, k.nextTidyCheck
}

// fileUsage says what the state needs of the files.
type fileUsage struct {
	// index is the last entry that was applied when the sweep began.
	index uint64

	// written is how many bytes of entries the replica had applied at that moment.
	written int64

	// needed estimates the bytes of needed messages in each file, by its name.
	needed map[string]int64

	// total is the sum of needed.
	total int64

	// small counts the runs (stored batches) of fewer than smallRun bytes. Many of them cause a
	// merge.
	small int

	// unreadable lists the runs that wait for a repair.
	unreadable []topicRun

	// stuck has the files that cannot be compacted, because one of their runs cannot be read.
	stuck fileSet
}

// topicRun is a run with its topic.
type topicRun struct {
	*run
	runTable *runTable
}

// sweep forgets the runs (stored batches) that are no longer needed, and returns how much of each file the others use.
// It examines only topics that have changed, on clones, so that entries can be applied meanwhile.
func (k *maintainer) sweep() fileUsage {
	var changed []*topicState
	k.mu.Lock()
	tables := make([]*runTable, 0, len(k.state.topics))
	u := fileUsage{index: k.state.index, written: k.written, needed: map[string]int64{}, stuck: fileSet{}}
	for _, t := range k.state.topics {
		tables = append(tables, t.runTable)
		if !t.swept {
			t.swept, t.sweptBefore = true, t.orKeptFrom(t.firstNeeded())
			changed = append(changed, t.clone())
		}
	}
	k.mu.Unlock()
	for _, t := range changed {
		t.sweep(k.o.Clock)
	}
	for _, s := range tables {
		for _, r := range s.all() {
			u.add(topicRun{r, s})
		}
	}
	return u
}

// sweep forgets the runs (stored batches) in which no message is needed any more, so that their files can be freed, and
// counts the needed messages of the others. t is a clone, so it needs no lock.
func (t *topicState) sweep(clock *message.Clock) {
	n, gone := t.needOnDisk(), map[*run]bool{}
	for _, r := range t.runTable.all() {
		if r.needed = int(min(n.neededIn(r.first, r.end), int64(r.count))); r.needed == 0 {
			gone[r] = true
		}
	}
	if len(gone) > 0 {
		t.runTable.replace(gone, nil)
	}
	t.runTable.forgetDeferred(clock, n)
}

// add counts the bytes of a run that are still needed. If it cannot be read, its file is stuck: it cannot be compacted.
func (u *fileUsage) add(r topicRun) {
	bytes := r.bytesFor(int64(r.needed))
	u.needed[r.at.File] += bytes
	u.total += bytes
	if r.length < smallRun {
		u.small++
	}
	switch r.health.Load() {
	case unreadable:
		u.unreadable = append(u.unreadable, r)
		fallthrough
	case unrecoverable:
		u.stuck[r.at.File] = true
	}
}

// sparseFile is a file of which less than half is needed.
type sparseFile struct {
	wal.File

	// needed is about how many bytes must be copied before the file can go.
	needed int64
}

// isSparse reports whether a file is worth compacting, because less than half of it is needed.
func isSparse(needed, size int64) bool { return 2*needed < size }

// wasteIn returns how many bytes a compaction would free in the files that which accepts.
func wasteIn(all []sparseFile, which func(sparseFile) bool) (bytes int64) {
	for _, f := range all {
		if which(f) {
			bytes += f.Size - f.needed
		}
	}
	return bytes
}

func anyFile(sparseFile) bool { return true }

// isEmptied reports whether neither the log nor a message needs a file, so that only older snapshots keep it.
func isEmptied(f sparseFile) bool { return f.Role == wal.Unused && f.needed == 0 }

// isKeptByMessages reports whether a file has left the log, but still has messages that are needed.
func isKeptByMessages(f sparseFile) bool { return f.Role == wal.Unused && f.needed > 0 }

// freeSpace removes unneeded files, and then does the most urgent of these: a planned snapshot, a full compaction
// (tidy), merging small runs, or compacting mostly unused files. It also saves a snapshot when one is due. busy says
// that it found work.
func (k *maintainer) freeSpace(ctx context.Context, u fileUsage) (busy bool, err error) {
	sparse, err := k.removeUnneeded(u)
	newSmallRuns, maxSmallRuns := u.small-k.unmergedRuns, int(k.o.fileBytes/bytesPerSmallRun)
	fileSize := k.files.FileSize()
	switch {
	case k.snapshotsDue > 0:
		return true, errors.Join(err, k.saveDueSnapshot(u))
	case k.shouldTidy(u, sparse):
		return true, errors.Join(err, k.tidy(ctx, u))
	case err != nil:
	case newSmallRuns > maxSmallRuns:
		busy, err = true, k.mergeSmallRuns(ctx)
	case wasteIn(sparse, isKeptByMessages) > max(2*fileSize, u.total/4): // so that a large backlog is not copied again and again
		_, err = k.compactFiles(ctx, slices.DeleteFunc(slices.Clone(sparse), func(f sparseFile) bool { return !isKeptByMessages(f) }))
		busy = true
	}
	k.unmergedRuns = min(k.unmergedRuns, u.small)
	if k.isSnapshotDue(u) || wasteIn(sparse, isEmptied) > 2*fileSize {
		_, saveErr := k.save(u, k.logForMembers())
		return true, errors.Join(err, saveErr)
	}
	return busy, err
}

// isSnapshotDue reports whether to save a snapshot: the log has grown enough since the last one, or
// that one is in an old format with message bodies, which each start would have to read.
func (k *maintainer) isSnapshotDue(u fileUsage) bool {
	snapshots := k.files.Snapshots()
	// In formats 1 and 2 the files with a snapshot's messages include its own.
	hasBodies := len(snapshots) > 0 && k.snapshotFiles[snapshots[0].ID][snapshots[0].File]
	return hasBodies || u.written-k.writtenAtSave > k.snapshotStep()
}

// logForMembers returns how many bytes of the log stay after a snapshot, for lagging members.
func (k *maintainer) logForMembers() int64 {
	if k.replicated {
		return k.o.fileBytes
	}
	return 0
}

// removeUnneeded removes the files that neither the log, the state, a snapshot nor a backup needs. It returns the
// candidates for compaction: the files of which less than half is needed, the emptiest first. A file with an unreadable
// run is no candidate, nor is any file while a leader's snapshot is being fetched (k.staged).
func (k *maintainer) removeUnneeded(u fileUsage) (sparse []sparseFile, err error) {
	all, err := k.files.Files() // listed first, because a file that is unused now gets no new messages
	if err != nil {
		return nil, err
	}
	kept, err := k.keptFiles(u)
	mayRemove := err == nil
	if slices.ContainsFunc(all, func(f wal.File) bool { return f.Role == wal.Unused && !kept[f.Name] }) {
		maps.Copy(kept, k.presentFiles()) // u is older than the list, which matters only before a removal
	}
	held := k.heldFiles() // asked last, because a backup that begins later pins only files that are in kept
	k.largestFile = 0
	for _, f := range all {
		if u.needed[f.Name] > 0 {
			k.largestFile = max(k.largestFile, f.Size)
		}
		switch {
		case f.Role == wal.Unused && !kept[f.Name] && held[f.Name]: // a backup still reads it
		case f.Role == wal.Unused && !kept[f.Name] && mayRemove:
			if k.out != nil && k.out.Name == f.Name {
				k.closeData()
			}
			err = errors.Join(err, k.files.Remove(f.Name))
		case f.Role == wal.InSnapshot && !kept[f.Name]: // it has no messages
		case isSparse(u.needed[f.Name], f.Size) && !u.stuck[f.Name] && k.staged == nil:
			sparse = append(sparse, sparseFile{f, u.needed[f.Name]})
		}
	}
	slices.SortFunc(sparse, func(a, b sparseFile) int { return cmp.Compare(a.needed*1000/a.Size, b.needed*1000/b.Size) })
	return sparse, err
}

// presentFiles returns the files with messages that the state refers to now. It visits all topics.
func (k *maintainer) presentFiles() fileSet {
	k.mu.Lock()
	s := &state{topics: maps.Clone(k.state.topics)}
	k.mu.Unlock()
	return s.files()
}

// keptFiles returns the files with messages that a sweep, a snapshot or an unfinished fetch refers to. It forgets
// that fetch (k.staged) once the sweep's state has reached the snapshot that it was for.
func (k *maintainer) keptFiles(u fileUsage) (fileSet, error) {
	kept, bySnapshot := fileSet{}, map[string]fileSet{}
	for name := range u.needed {
		kept[name] = true
	}
	if k.staged != nil && k.staged.index <= u.index {
		if err := k.files.SetNote(nil); err != nil { // the note is the copy of k.staged on disk
			return kept, err
		}
		k.staged = nil
	} else if k.staged != nil {
		maps.Copy(kept, k.staged.files())
	}
	for _, snap := range k.files.Snapshots() {
		needed := k.snapshotFiles[snap.ID]
		if needed == nil {
			var err error
			needed, err = filesOf(k.files, snap)
			if err != nil && !errors.Is(err, wal.ErrDamaged) { // a damaged snapshot is unusable, so it keeps no files
				return kept, err
			}
		}
		bySnapshot[snap.ID] = needed
		maps.Copy(kept, needed)
	}
	k.snapshotFiles = bySnapshot
	return kept, nil
}

// shouldTidy reports whether to compact all sparse files now: at once after damage, with too many segments or if they
// crowd the disk, and otherwise if enough space is wasted while the journal is quiet or the disk is full. It looks at that
// every tidyDelay.
func (k *maintainer) shouldTidy(u fileUsage, sparse []sparseFile) bool {
	now, traffic, shortOfSpace := time.Now(), u.written-k.writtenAtCheck, k.isShortOfSpace()
	damaged := k.needsSnapshots.Swap(false)
	if damaged || (u.written > k.writtenAtSave && (k.files.Segments() > manySegments || k.crowdsDisk(sparse))) {
		return true
	}
	if k.nextTidyCheck.IsZero() && (traffic > 0 || shortOfSpace) {
		k.nextTidyCheck = now.Add(tidyDelay)
	}
	if k.nextTidyCheck.IsZero() || now.Before(k.nextTidyCheck) {
		return false
	}
	quiet := traffic <= k.o.fileBytes/quietShare
	k.nextTidyCheck, k.writtenAtCheck = now.Add(tidyDelay), u.written
	if quiet {
		k.nextTidyCheck = time.Time{} // no more checks until there is traffic or a shortage
	}
	if !quiet && !shortOfSpace {
		return false
	}
	if k.measure() { // it has measured partly finished runs, so the next check may find more sparse files
		k.nextTidyCheck = now.Add(tidyDelay)
	}
	if shortOfSpace {
		return wasteIn(sparse, anyFile) > k.files.FileSize()/wasteShare
	}
	return wasteIn(sparse, anyFile) > k.o.fileBytes/wasteShare
}

// tidy copies the needed messages out of all mostly unused files, the log's current file included, and plans the
// snapshots after which those files can be removed.
func (k *maintainer) tidy(ctx context.Context, u fileUsage) error {
	k.snapshotsDue = 2 // a file is free only when neither of the last two snapshots needs it
	if err := k.files.EndFile(); err != nil {
		return err
	}
	sparse, err := k.removeUnneeded(u) // that file is smaller now
	more, failed := k.compactFiles(ctx, sparse)
	if more {
		k.nextTidyCheck = time.Now().Add(tidyDelay)
	}
	return errors.Join(err, failed)
}

// saveDueSnapshot saves the next of the snapshots that tidy has planned, keeping no log before them. If another
// is due, that one waits for tidyStep, so that the other members can get the last entries before they are truncated.
func (k *maintainer) saveDueSnapshot(u fileUsage) error {
	saved, err := k.save(u, 0)
	if saved {
		k.snapshotsDue--
	}
	if saved && k.replicated {
		k.nextSnapshotAt = time.Now().Add(time.Duration(k.snapshotsDue) * tidyStep)
	}
	return err
}

// save saves a snapshot, and truncates the log up to the previous one. The last keep bytes stay, for lagging members.
func (k *maintainer) save(u fileUsage, keep int64) (saved bool, err error) {
	before := k.files.Snapshots()
	err = k.member.Save()
	snapshots := k.files.Snapshots()
	if err != nil || len(snapshots) == len(before) {
		k.nextSnapshotAt = time.Now().Add(tidyDelay)
		return false, wrap("save a snapshot", err)
	}
	if k.writtenAtSave = u.written; len(snapshots) < 2 {
		return true, nil
	}
	for _, old := range snapshots[2:] {
		err = errors.Join(err, k.files.RemoveSnapshot(old))
	}
	err = errors.Join(err, k.files.Compact(snapshots[1].Index, keep))
	if err == nil && k.hasSmallFiles() { // the next round would come a whole file later
		_, err = k.removeUnneeded(u)
	}
	return true, err
}

func wrap(attempt string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", attempt, err)
	}
	return nil
}
