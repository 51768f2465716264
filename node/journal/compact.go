package journal

import (
	"context"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Compaction frees a file that a few unfinished or retained messages keep alive, by writing those to a new file. It
// also merges small runs.

const (
	// bytesPerSmallRun decides when small runs are merged: when there are more new ones than the size
	// of a file divided by this. A lower value lets them take more memory, and a higher one copies
	// more often.
	bytesPerSmallRun = 2 << 10

	// minRunsToMerge is how many adjacent small runs are worth a merge. Fewer would be copied for
	// little gain, and with more, short groups would stay.
	minRunsToMerge = 8
)

// compactionBudget returns how many bytes one compaction may copy: a third of the free disk space.
func (k *maintainer) compactionBudget() int64 { return k.o.space().Free() / 3 }

// compactFiles copies the needed messages out of mostly unused files, so that the files can be removed. It copies about
// two files' worth at most, within a budget of free space, and reports whether files are left. The first file may
// exceed the budget, because it frees at least twice what it takes.
func (k *maintainer) compactFiles(ctx context.Context, sparse []sparseFile) (more bool, err error) {
	budget := k.compactionBudget()
	// The first copy may use all free space and the spare file, less a margin for the records of FINs and snapshots.
	firstBudget := k.o.space().Free() + k.spare.bytes() - k.recordBytes()/2
	chosen, toCopy := fileSet{}, int64(0)
	for _, f := range sparse {
		fits := f.needed == 0 || toCopy+f.needed <= budget || (toCopy == 0 && f.needed <= firstBudget)
		if !fits || toCopy > 2*k.o.fileBytes {
			more = true
			continue
		}
		if k.out != nil && k.out.Name == f.Name {
			k.closeData()
		}
		chosen[f.Name], toCopy = true, toCopy+f.needed
	}
	return more, k.rewriteRuns(ctx, k.files.NewReader(), func(runs []*run) [][]*run {
		return neighbours(runs, func(r *run) bool { return chosen[r.at.File] })
	})
}

// mergeSmallRuns merges adjacent small runs, which publishes of single messages leave behind. It skips a leading run that is larger
// than the rest of its group, or that run would be copied again whenever a few more follow.
func (k *maintainer) mergeSmallRuns(ctx context.Context) error {
	space := k.compactionBudget()
	err := k.rewriteRuns(ctx, k.files.NewDenseReader(), func(runs []*run) (groups [][]*run) {
		for _, group := range neighbours(runs, func(r *run) bool { return r.length < smallRun }) {
			groupBytes := 0
			for _, r := range group {
				groupBytes += r.length
			}
			for ; len(group) > 0 && 2*group[0].length > groupBytes; group = group[1:] {
				groupBytes -= group[0].length
			}
			if len(group) >= minRunsToMerge && int64(groupBytes) <= space {
				space -= int64(groupBytes)
				groups = append(groups, group)
			}
		}
		return groups
	})
	k.unmergedRuns = k.sweep().small // the runs that are still small must not trigger another merge
	return err
}

// neighbours returns the readable runs (stored batches) that wanted accepts, in groups of adjacent
// ones. Compaction can merge the runs of such a group.
func neighbours(runs []*run, wanted func(*run) bool) (groups [][]*run) {
	for len(runs) > 0 {
		n := slices.IndexFunc(runs, func(r *run) bool { return !wanted(r) || r.health.Load() != intact })
		if n < 0 {
			n = len(runs)
		}
		if n > 0 {
			groups = append(groups, runs[:n])
		}
		runs = runs[min(n+1, len(runs)):]
	}
	return groups
}

// compaction holds the runs of one topic that were rewritten, and the new ones that replace them after the next sync.
type compaction struct {
	*maintainer
	runTable *runTable

	// next collects the messages for the run that is written next.
	next *runBuilder

	// gone has the runs whose needed messages were copied.
	gone map[*run]bool

	// added has the new runs. They enter runTable only when their file is synced.
	added []*run
}

// rewriteRuns replaces groups of runs by new ones in a data file, which have only the needed messages. pick chooses them for each topic,
// before anything is read. It closes the reader.
func (k *maintainer) rewriteRuns(ctx context.Context, files *wal.Reader, pick func([]*run) [][]*run) error {
	defer files.Close()
	k.mu.Lock()
	topics := slices.Collect(maps.Values(k.state.topics))
	k.mu.Unlock()
	picked := make([][][]*run, len(topics))
	for i, t := range topics {
		picked[i] = pick(t.runTable.all())
	}
	var done []*compaction
	var next runBuilder // all topics share one builder, to reuse its buffers
	for i, t := range topics {
		groups := picked[i]
		if len(groups) == 0 {
			continue
		}
		k.mu.Lock()
		t = t.clone()
		k.mu.Unlock()
		c, n := &compaction{maintainer: k, runTable: t.runTable, next: &next, gone: map[*run]bool{}}, t.needOnDisk()
		for _, group := range groups {
			if err := c.copyGroup(ctx, files, group, n); err != nil {
				return wrap("copy messages", err)
			}
		}
		done = append(done, c)
	}
	if err := k.syncData(); err != nil {
		return wrap("copy messages", err)
	}
	for _, c := range done {
		c.runTable.replace(c.gone, c.added)
	}
	return nil
}

// copyGroup rewrites the needed messages of adjacent runs. A run that cannot be read stays where it is.
func (c *compaction) copyGroup(ctx context.Context, files *wal.Reader, group []*run, n *neededSet) (err error) {
	buffer := readBuffers.Get().(*[2 * runBytes]byte)
	defer readBuffers.Put(buffer)
	for _, r := range group {
		p, readErr := r.readIn(buffer[:], files)
		if readErr != nil {
			c.handleReadError(topicRun{r, c.runTable}, readErr)
			err = c.flush() // it stays, so no new run may reach across it
		} else {
			c.gone[r] = true
			err = c.copyPiece(p, n.filter(r.first, r.end))
		}
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
	}
	return c.flush()
}

// copyPiece adds the needed messages of p to the run that is being built, and writes that run whenever it is full.
func (c *compaction) copyPiece(p *piece, needed func(number uint64) bool) (err error) {
	for i := 0; i < len(p.messages) && err == nil; i++ {
		if needed(p.number(i)) {
			c.next.add(p.number(i), &p.messages[i])
		}
		if c.next.isFull() {
			err = c.flush()
		}
	}
	return err
}

// flush writes the messages that were collected so far as one new run.
func (c *compaction) flush() error {
	const indexed = true
	r, bytes := c.next.take(indexed)
	if r == nil {
		return nil
	}
	c.added = append(c.added, r)
	return c.writeRun(r, bytes)
}

// writeRun appends a run to a data file, and sets its position. Nothing may refer to it before syncData has succeeded.
func (k *maintainer) writeRun(r *run, bytes []byte) (err error) {
	if k.out != nil && k.out.Full() {
		err = k.syncData()
		k.closeData()
	}
	if err == nil && k.out == nil {
		k.out, err = k.files.CreateData()
	}
	if err == nil {
		r.at, err = k.out.Append(bytes)
	}
	if err != nil {
		k.closeData()
	}
	return err
}

// syncData makes the open data file durable, if there is one. After an error it closes the file, so
// that the next write begins a new one.
func (k *maintainer) syncData() (err error) {
	if k.out == nil {
		return nil
	}
	if err = k.out.Sync(); err != nil {
		k.closeData()
	}
	return err
}

func (k *maintainer) closeData() {
	if k.out != nil {
		_ = k.out.Close() // nothing refers to bytes that were not synced
	}
	k.out = nil
}
