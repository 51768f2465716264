package replicas

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/journal"
)

// A replica stops when a committed entry contradicts its state, which only a defect can cause. It counts as damaged and
// keeps its files. If a quorum has applied the entry, this replica was wrong and is replaced. Otherwise the leader may
// have been, and the journal waits for Recover.

// hasOpenDispute reports whether this replica has stopped at an entry that contradicts its state, and no majority is
// known to have applied it. Such a replica must not ask to be replaced. If the leader is at fault, the other followers
// could commit the removal of this good replica before they stop at the same entry.
func (s state) hasOpenDispute() bool { return s.Disputed > 0 && !s.outvoted }

// checkOutvoted is for a replica that has stopped at a committed entry that contradicts its state. If a majority has
// applied that entry, it records that this replica is the faulty one, so that it gets replaced.
func (g *group) checkOutvoted(ctx context.Context) {
	own, applied := g.membership(), 0
	for _, a := range g.r.answersOf(ctx, askTimeout, g.otherReplicaNodes(), request{Do: doAsk, ID: g.id}) {
		if a.Applied != nil && *a.Applied >= own.Disputed {
			applied++
		}
	}
	if applied > own.Replicas/2 {
		g.update(func(st *state) { st.outvoted = true })
	}
}

// offlineOptions returns the options for reading a replica without its group.
func (c replicaDir) offlineOptions(s membership, log *slog.Logger) journal.Options {
	return journal.Options{Dir: c.memberDir(s), Overruled: s.Overruled, Disputed: s.Disputed, Log: log}
}

var errOverruled = errors.New("it has applied an entry that contradicts most other replicas")

// checkOverruled stops this replica if it has applied an entry that the majority has just overruled, unless it knew of
// that decision already. Only members of release 0.4 overrule entries.
func (g *group) checkOverruled(d journal.Dispute) {
	s := g.currentState()
	if s.member != nil && !slices.Contains(s.Overruled, d) && s.member.Status().Applied >= d.Index {
		s.member.Fail(errOverruled)
	}
}
