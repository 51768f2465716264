package journal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// A run that cannot be read is fetched from another member. Its messages are given up only if its bytes are certainly wrong and every other
// member has said that it has none. A failed read proves nothing until the files call its sector bad, so the maintainer repeats it.

const (
	// repairRetry is the pause after a failed repair. Channels that need the messages wait meanwhile.
	repairRetry = time.Second

	// repairPointLife is how long a repairPoint is used. Other members need time to reach it, but one
	// that has got a later snapshot may be unable to tell which topic had a name then.
	repairPointLife = time.Minute

	// scrubDelay keeps the first pass of the scrubber out of the way of a start.
	scrubDelay = time.Minute

	// scrubPause is the least pause between passes, and scrubRate is their speed in bytes a second.
	// Scrubbing harder takes the disk from publishers, and scrubbing less finds damage later.
	scrubPause = 10 * time.Minute
	scrubRate  = 8 << 20
)

// load returns the messages of a run (a stored batch) from the cache or the disk, with at least the first one that w
// asks for. A read from disk also prefetches the runs ahead. It returns nil and no error if the run is lost or was
// freed.
func (r *Replica) load(table *runTable, target *run, w readHint, ahead ...*run) (*piece, error) {
	if p := target.cachedAt(w.from); p != nil {
		return p, nil
	}
	p, err := r.readIntoCache(table, target, w, ahead)
	if err == nil {
		return p, nil
	}
	if r.handleReadError(topicRun{target, table}, err); !table.has(target) || target.health.Load() == unrecoverable {
		return nil, nil
	}
	if r.replicated {
		err = fmt.Errorf("these messages are being fetched from another node: %w", err)
	}
	return nil, err
}

// handleReadError responds to a run (a stored batch) that could not be read. A replicated journal has it fetched from
// another node in the background. A local one gives it up if it is damaged, and otherwise retries in the background.
func (r *Replica) handleReadError(failed topicRun, err error) {
	damaged := errors.Is(err, wal.ErrDamaged)
	switch {
	case !failed.runTable.has(failed.run) || !r.isCurrent(failed.runTable): // the run was freed, so its file may be gone
		failed.health.Store(unrecoverable)
	case r.replicated && failed.health.CompareAndSwap(intact, unreadable):
		if damaged {
			r.o.Counters.Damaged.Add(1)
		}
		r.o.Log.Error("failed to read journal messages, fetching them from another node", "topic", failed.runTable.topic, "messages", failed.count,
			"damaged", damaged, "err", err)
		r.repairing.Store(true)
		sleep.Signal(r.wake)
	case r.replicated: // the failure is known already
	case damaged:
		r.giveUp(failed, err)
	case failed.health.CompareAndSwap(intact, unreadable):
		sleep.Signal(r.wake)
	}
}

// giveUp makes channels skip a damaged run of a journal without other members.
func (r *Replica) giveUp(damaged topicRun, err error) {
	if damaged.health.Swap(unrecoverable) == unrecoverable {
		return
	}
	r.o.Counters.Damaged.Add(1)
	r.reportLost(damaged.runTable.topic, damaged.count, err)
	if errors.Is(err, files.ErrBadSector) { // snapshots also start a new log file, so writes avoid that sector
		r.needsSnapshots.Store(true)
		sleep.Signal(r.wake)
	}
}

// Repairing reports whether this replica has messages that it cannot read and has yet to fetch. Channels that need them wait.
func (r *Replica) Repairing() bool { return r.repairing.Load() }

// isCurrent reports whether a run table is still in use: its topic was neither removed nor replaced by a snapshot.
func (r *Replica) isCurrent(s *runTable) bool { return r.runTableOf(s.topic) == s }

func (r *Replica) reportLost(topic string, messages int, err error) {
	r.o.Log.Error("damaged journal messages skipped", "dir", r.o.Dir, "topic", topic, "messages", messages, "err", err)
}

// repair reads the given runs again, and fetches from other members those that still fail.
func (k *maintainer) repair(ctx context.Context, all []topicRun) {
	maps.DeleteFunc(k.repairPoints, func(_ *runTable, m repairPoint) bool { return time.Since(m.at) > repairPointLife })
	k.repairing.Store(len(all) > 0)
	if len(all) == 0 || time.Now().Before(k.nextRepairAt) {
		return
	}
	reader := k.files.NewReader()
	defer reader.Close()
	unreachable := map[string]error{}
	for _, failed := range all {
		if ctx.Err() != nil {
			return
		}
		_, readErr := failed.bytes(reader)
		if readErr == nil {
			failed.health.CompareAndSwap(unreadable, intact)
			continue
		}
		if !k.replicated {
			k.handleReadError(failed, readErr)
			k.nextRepairAt = time.Now().Add(repairRetry)
			continue
		}
		switch replaced, err := k.replaceRun(failed, unreachable); {
		case replaced:
			k.o.Log.Info("journal messages repaired from another node", "topic", failed.runTable.topic, "messages", failed.count)
			if files.IOError(readErr) { // handleReadError has not counted it, as an I/O error need not be damage
				k.o.Counters.Damaged.Add(1)
			}
			k.needsSnapshots.Store(true) // the snapshots still have the old position
		case err == nil && errors.Is(readErr, wal.ErrDamaged): // all members have answered, and none has it intact
			failed.health.Store(unrecoverable)
			k.reportLost(failed.runTable.topic, failed.count, readErr)
		default:
			k.nextRepairAt = time.Now().Add(repairRetry)
			if repeated, ok := k.logLimit.Allow("repair"); ok {
				k.o.Log.Warn("failed to fetch journal messages from another node, retrying", "topic", failed.runTable.topic, "err", err, "repeated", repeated)
			}
		}
	}
}

var errNoAnswer = errors.New("that node cannot tell yet whether it has them")

// repairPoint is a state of a topic, as of which other members are asked for its messages.
type repairPoint struct {
	// index is the log entry that requests name.
	index uint64

	// last is the sequence number of the topic's newest message as of the log entry at index. The
	// repair of later messages needs a new repairPoint.
	last uint64

	// at is when the point was taken. It is dropped after repairPointLife.
	at time.Time
}

// indexFor returns the log index at which to ask other members for a run. It stays the same from one request to the next:
// under traffic the others never have the newest entry, but soon have any earlier one.
func (k *maintainer) indexFor(failed topicRun) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if seeded.Sometimes(seeded.RepairAtRest, 1) {
		return k.state.index
	}
	if t := k.state.topics[failed.runTable.topic]; t != nil && k.repairPoints[failed.runTable].last < failed.end-1 {
		k.repairPoints[failed.runTable] = repairPoint{k.state.index, t.last, time.Now()}
	}
	return k.repairPoints[failed.runTable].index
}

// replaceRun fetches a run from the first member that has it intact. After an error a retry may still succeed. It
// skips the members that have an error in unreachable, and adds those that fail now.
func (k *maintainer) replaceRun(broken topicRun, unreachable map[string]error) (replaced bool, failed error) {
	q := request{index: k.indexFor(broken), wants: []wantedRange{{broken.runTable.topic, broken.first, broken.end}}}
	if !k.isCurrent(broken.runTable) {
		return false, errNoAnswer // without an error, the caller could report the messages as lost
	}
	for _, member := range k.member.Others() {
		var got []*run
		whole, err := false, unreachable[member]
		if err == nil {
			got, whole, err = k.fetchFrom(member, q)
		}
		if whole && len(got) > 0 {
			broken.runTable.replace(map[*run]bool{broken.run: true}, got)
			return true, nil
		}
		failed = errors.Join(failed, err)
		if !errors.Is(err, errNoAnswer) { // that error is a reply, and concerns only this topic
			unreachable[member] = err
		}
	}
	return false, failed
}

// fetchFrom asks another member for the one range of messages in q, stores them durably, and
// returns their runs (stored batches). undamaged is false after an error, or if that member could
// not read some of them.
func (k *maintainer) fetchFrom(member string, q request) (got []*run, undamaged bool, err error) {
	answer, err := k.member.Fetch(member, q.append(nil))
	if err != nil {
		return nil, false, err
	}
	defer answer.Close()
	undamaged = true
	err = k.receive(answer, q.wants[0], func(r *run) error {
		got, undamaged = append(got, r), undamaged && r.at.File != "" // a run that the member could not read has no file
		return nil
	})
	if err == nil {
		err = k.syncData()
	}
	return got, undamaged && err == nil, err
}

// scrub reads all files slowly, again and again until ctx is done, so that damage is found while other members still have the messages.
func (r *Replica) scrub(ctx context.Context) {
	for wait := scrubDelay; sleep.For(ctx, wait); {
		// The page cache hides damage on disk. But without other members, the cache may have the last good copy.
		if r.replicated {
			r.files.Uncache()
		}
		begin, sleepDebt := time.Now(), time.Duration(0)
		r.checkAll(func(bytes int) bool {
			if sleepDebt += time.Duration(max(bytes, sectorBytes)) * time.Second / scrubRate; sleepDebt < roundPause {
				return ctx.Err() == nil
			}
			pause := sleepDebt
			sleepDebt = 0
			return sleep.For(ctx, pause)
		})
		wait = max(scrubPause, pauseFactor*time.Since(begin))
	}
}

const sectorBytes = 512 // the least that a read costs

// checkAll reads all runs, entries and snapshots. It calls pause with the bytes that it has read, and ends when that returns false.
func (r *Replica) checkAll(pause func(bytes int) bool) {
	r.mu.Lock()
	topics := maps.Clone(r.state.topics)
	r.mu.Unlock()
	for _, t := range topics {
		table := t.runTable
		for _, stored := range table.all() {
			if stored.health.Load() != intact || !table.has(stored) {
				continue
			}
			files := r.files.NewReader() // not kept, because an open file holds its space
			if _, err := stored.bytes(files); err != nil {
				r.handleReadError(topicRun{stored, table}, err)
			}
			if files.Close(); !pause(stored.length) {
				return
			}
		}
	}
	r.files.Check(pause)
}
