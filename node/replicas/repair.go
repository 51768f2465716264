package replicas

import (
	"context"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// A replica cannot open while an entry after its last snapshot is damaged. It asks the other nodes for such entries. They answer from their
// files, whether their replicas are open or not, so replicas that are damaged in different places repair each other without a majority.
//
// Opening a log reads all of it, so neither side does that for each try or each page.

const (
	// entriesPage is the most bytes of entries in one answer. A call has room for that as JSON.
	entriesPage = 512 << 10

	entriesTimeout = 10 * time.Second
)

// repairInTime repairs the log of a closed replica, and reports whether it did. It waits a moment for nodes that start
// together with this one, unless the journal has a leader, which can replace the replica.
func (g *group) repairInTime(ctx context.Context) bool {
	r := logRepair{group: g}
	defer r.close()
	for end := time.Now().Add(gossipDelay); ; {
		led := g.isLedElsewhere(ctx)
		err := r.try(ctx)
		if !errors.Is(err, wal.ErrNotSupplied) || led || time.Now().After(end) || !sleep.For(ctx, tick/2) {
			return err == nil
		}
	}
}

// isLedElsewhere reports whether the journal has a leader without this closed replica, and so can replace it.
func (g *group) isLedElsewhere(ctx context.Context) bool {
	return g.askForLogs(ctx).hasLeader()
}

// unreadableTime is how long a replica may fail with I/O errors before that counts as damage. Other errors have the grace of a dead node.
const unreadableTime = 30 * time.Second

// failures tracks an unbroken series of failures of a replica.
type failures struct {
	first, last time.Time

	// lastOther is the time of the last failure that was no I/O error. It equals first if there was none.
	lastOther time.Time
}

// add records a replica's failure, to track for how long it has kept failing, and for how long with I/O errors alone. A
// gap of unreadableTime restarts both.
func (f *failures) add(err error) {
	now := time.Now()
	if now.Sub(f.last) > unreadableTime {
		f.first, f.lastOther = now, now
	}
	if !files.IOError(err) {
		f.lastOther = now
	}
	f.last = now
}

// arePersistent reports whether a replica should be replaced: it has had only I/O errors for unreadableTime, or errors of
// any kind for the whole grace period.
func (f *failures) arePersistent(grace time.Duration) bool {
	return f.last.Sub(f.lastOther) >= unreadableTime || f.last.Sub(f.first) >= max(grace, unreadableTime)
}

// logRepair repairs the log of a closed replica, and keeps it open from one try to the next.
type logRepair struct {
	*group

	// files is the replica's log. It is nil until a try has opened it.
	files *wal.Store
}

// try replaces the log's damaged entries by those of the first other node that can supply each gap.
func (r *logRepair) try(ctx context.Context) (err error) {
	if r.files == nil {
		if r.files, err = wal.Open(r.memberDir(), wal.Options{Member: true, Disk: r.o.Disk, Suspects: &r.suspects}); err != nil {
			return err
		}
		r.update(func(st *state) { st.closedLog = r.files })
	}
	entries, err := r.files.Repair(func(gap wal.Gap) []byte {
		for _, node := range r.otherReplicaNodes() {
			if frames := r.fetchEntries(ctx, node, gap); len(frames) > 0 {
				return frames
			}
		}
		return nil
	})
	if entries > 0 {
		r.log.Info("damaged entries of a replicated journal repaired from another node", "entries", entries)
	}
	return err
}

func (r *logRepair) close() {
	if r.files != nil {
		_ = r.files.Close() // Repair has synced what it wrote
	}
}

// otherReplicaNodes returns the other live nodes that have a replica.
func (g *group) otherReplicaNodes() (all []string) {
	for _, n := range g.o.Nodes() {
		if server, _ := n.replicaOf(g.id); server != "" && n.Alive && n.ID != g.o.Node {
			all = append(all, n.ID)
		}
	}
	return all
}

// fetchEntries fetches, page by page, the entries that a node supplies for a gap, or nil if that node fails.
func (g *group) fetchEntries(ctx context.Context, node string, gap wal.Gap) (frames []byte) {
	for len(frames) < 2*wal.MaxEntry { // no valid answer is that long
		pageCtx, cancel := context.WithTimeout(ctx, entriesTimeout)
		a, err := g.r.ask(pageCtx, node, request{Do: doSupply, ID: g.id, Gap: gap, Offset: uint(len(frames))})
		if cancel(); err != nil {
			break
		}
		if frames = append(frames, a.Entries...); len(a.Entries) < entriesPage {
			return frames
		}
	}
	return nil
}

// supply returns one page of the log entries that another replica cannot read. It caches an answer of several pages
// until the last page is sent, or for entriesTimeout.
func (g *group) supply(gap wal.Gap, offset uint) ([]byte, error) {
	kept, found := g.supplying.Load(gap)
	frames, _ := kept.([]byte)
	if !found {
		log, err := g.supplier()
		if err != nil {
			return nil, err
		}
		frames = log.Supply(gap)
	}
	rest := frames[min(offset, uint(len(frames))):]
	if len(rest) < entriesPage {
		g.supplying.Delete(gap)
		return rest, nil
	}
	if !found {
		g.supplying.Store(gap, frames)
		time.AfterFunc(entriesTimeout, func() { g.supplying.Delete(gap) })
	}
	return rest[:entriesPage], nil
}

// supplier has the entries that other replicas may lack.
type supplier interface {
	Supply(gap wal.Gap) (frames []byte)
}

// supplier returns where to read entries for another replica's repair: the running Raft member, or else its log files.
func (g *group) supplier() (supplier, error) {
	switch s := g.currentState(); {
	case s.member != nil:
		return s.member, nil
	case s.closedLog != nil:
		return s.closedLog, nil
	}
	log, err := wal.Open(g.memberDir(), wal.Options{Member: true, ReadOnly: true, Disk: g.o.Disk})
	if err != nil {
		return nil, err
	}
	g.update(func(st *state) {
		if st.member == nil && st.closedLog == nil {
			st.closedLog = log
		}
	})
	return log, log.Close() // a closed log can still supply entries
}
