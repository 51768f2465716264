package replicas

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// A copy closes when a committed entry contradicts its state. That does not say who is wrong, so the majority decides:
//
//   - If most copies have applied the entry, this one is damaged.
//   - If most dispute it, they overrule the leader that wrote it. They open again and keep only the publishes among the rest of its
//     entries. A copy that has applied the entry is damaged.
//   - Without a majority nobody loses a vote or a file. The copy builds its state again from its files, and may then dispute again.

// disputeTime is how long a copy waits for a majority.
const disputeTime = 30 * time.Second

var errOverruled = errors.New("it has applied an entry that contradicts most other copies")

// resolveDispute asks the other copies about an entry that this closed one has refused. It returns nil if this one should open again, and the
// refusal if it is outvoted.
func (g *group) resolveDispute(ctx context.Context, d journal.Dispute, refusal error) error {
	g.log.Error("an entry of a replicated journal contradicts this copy, asking the others", "err", refusal)
	g.update(func(st *state) { st.disputed, st.fault = d, d.Error() })
	defer g.update(func(st *state) { st.disputed = journal.Dispute{} })
	majority := g.membership().Replicas/2 + 1
	for begin := time.Now(); time.Since(begin) < disputeTime && ctx.Err() == nil; sleep.For(ctx, tick/4) {
		disputing, applied := 1, 0
		for _, a := range g.r.answersOf(ctx, askTimeout, g.holders(), request{Do: doAsk, ID: g.id}) {
			switch {
			case slices.Contains(a.Overruled, d):
				return g.saveOverruled(d)
			case a.Disputed == d:
				disputing++
			case a.hasApplied(d.Index, time.Since(begin)):
				applied++
			}
		}
		if applied >= majority {
			return refusal
		}
		if disputing >= majority {
			return g.overrule(ctx, d)
		}
	}
	return nil
}

// hasApplied reports whether a member has applied an entry that was committed some time ago. Releases up to 0.3.0 do not say so, but they
// close a member that cannot.
func (a answer) hasApplied(index uint64, ago time.Duration) bool {
	if a.Applied != nil {
		return *a.Applied >= index
	}
	return (a.Leads || a.Follows) && a.Last >= index && ago > gossipDelay
}

// overrule stores the decision of the majority, and tells the other copies. A wrong one that misses it is outvoted at the next contradiction.
func (g *group) overrule(ctx context.Context, d journal.Dispute) error {
	if err := g.saveOverruled(d); err != nil {
		return err
	}
	g.r.answersOf(ctx, askTimeout, g.holders(), request{Do: doAsk, ID: g.id, Overruled: d})
	return nil
}

func (g *group) saveOverruled(d journal.Dispute) error {
	g.log.Warn("most copies of a replicated journal contradict a leader; its publishes are kept, and finished messages may come again",
		"entry", d.Index, "term", d.Term)
	return g.saveMembership(func(s *membership) { s.Overruled = append(slices.Clip(s.Overruled), d) })
}

// checkOverruled gives up this copy if it has applied an entry that the majority has just overruled.
func (g *group) checkOverruled(d journal.Dispute) {
	s := g.currentState()
	if s.member != nil && !slices.Contains(s.Overruled, d) && s.member.Status().Applied >= d.Index {
		s.member.Fail(errOverruled)
	}
}
