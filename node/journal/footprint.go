package journal

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// A busy journal holds up to about eight files beyond its messages: the log since the older snapshot, and files that a few
// messages or a snapshot still need. So a local journal sizes its files by what it holds and by what is free. Small files
// fill long before the maintainer's next round, so each of them starts one, and the writer waits if it gets too far ahead.
//
// A replicated journal keeps files of the full size, because a member that lags by more than its log needs a snapshot.

const (
	// smallFileBytes is the size of the files while little waits. Each file costs the writer about five
	// more syncs, so smaller ones slow it down.
	smallFileBytes = 4 << 20

	// leastFileBytes is the size of the files on a nearly full disk.
	leastFileBytes = 128 << 10

	// fileShare sets the size of a file as a part of the needed bytes, and limits it to the same part
	// of the free space.
	fileShare = 16

	// mostFiles is about how many files a backlog may take, even on a nearly full disk, until they
	// have their full size.
	mostFiles = 1024

	// snapshotShare is how many times its own size the log grows between snapshots at least, so that
	// a large one is rewritten less often.
	snapshotShare = 8
)

// pace ties the maintainer's rounds to the bytes that are written. Its limits are values of
// Replica.written, and are 0 while the files have their full size.
type pace struct {
	// hurryAt is where the next round begins without a pause, and waitAt where the writer waits for it.
	hurryAt, waitAt int64

	// step is the distance between the two.
	step int64
}

// hasSmallFiles reports whether the journal's files are below their full size now.
func (r *Replica) hasSmallFiles() bool { return r.files.FileSize() < r.o.fileBytes }

// newestSnapshotBytes returns the size of the newest snapshot, or 0.
func (r *Replica) newestSnapshotBytes() int64 {
	if all := r.files.Snapshots(); len(all) > 0 {
		return all[0].Size
	}
	return 0
}

// snapshotStep returns by how many bytes the log grows between two snapshots.
func (r *Replica) snapshotStep() int64 {
	return max(r.files.FileSize(), snapshotShare*r.newestSnapshotBytes())
}

// sizeFiles sets the size of a local journal's files, and tells the disk the bytes of its needed messages.
func (r *Replica) sizeFiles(needed int64) {
	if r.replicated {
		return
	}
	disk, space := files.On(r.o.Disk), r.o.space()
	space.Holds(needed)
	wanted := min(max(needed/fileShare, int64(disk.Scale(smallFileBytes))), space.Free()/fileShare)
	// With files as large as a snapshot, the log stays below manySegments.
	r.files.SetFileSize(max(wanted, int64(disk.Scale(leastFileBytes)), needed/mostFiles, r.newestSnapshotBytes()))
}

// setPace has the next round begin when the next snapshot is due. written is Replica.written at the
// start of the round that ends. k.work is held, or the maintainer does not run yet.
func (k *maintainer) setPace(written int64) {
	var p pace
	if k.hasSmallFiles() {
		p.step = k.snapshotStep()
		if p.hurryAt = k.writtenAtSave + p.step; p.hurryAt < written { // the snapshot has failed, or was put off
			p.hurryAt = written + p.step
		}
		p.waitAt = p.hurryAt + p.step
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pace = p
	k.hurryIfDue()
	sleep.Signal(k.roundEnded)
}

// hurryIfDue ends the maintainer's pause once a snapshot is due. r.mu is held.
func (r *Replica) hurryIfDue() {
	if r.pace.step > 0 && r.written > r.pace.hurryAt {
		sleep.Signal(r.hurry)
	}
}

// isAhead reports whether the writer has to wait for the maintainer.
func (r *Replica) isAhead() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pace.step > 0 && r.written > r.pace.waitAt
}

// awaitMaintainer waits while the writer is too far ahead. A maintainer that is busy with other work holds it up for one
// roundPause in each step at most.
func (r *Replica) awaitMaintainer() {
	for limit := (<-chan time.Time)(nil); r.isAhead(); {
		startTimer(&limit, roundPause)
		select {
		case <-r.roundEnded:
		case <-limit:
			r.mu.Lock()
			r.pace.waitAt = r.written + r.pace.step
			r.mu.Unlock()
		}
	}
}

// crowdsDisk reports whether a local journal's waste is so large beside the free space that it must go before publishes
// are refused for it. It leaves out the files whose messages there is no room to copy.
func (k *maintainer) crowdsDisk(sparse []sparseFile) bool {
	if k.replicated || wasteIn(sparse, anyFile) <= 2*k.files.FileSize() {
		return false
	}
	free, budget := k.o.space().Free(), k.compactionBudget()
	return wasteIn(sparse, func(f sparseFile) bool { return f.needed <= budget }) > max(2*k.files.FileSize(), free/2)
}
