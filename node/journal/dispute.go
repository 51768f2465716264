package journal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Dispute names a committed entry that contradicts the state of a replica. Either that state is wrong or the leader's was, and only the
// other replicas can tell. It is the error with which the replica fails, and it travels between members.
type Dispute struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

func (d Dispute) Error() string {
	return fmt.Sprintf("entry %d of term %d contradicts this replica", d.Index, d.Term)
}

// dispute wraps the error of an entry that could not be applied. If a replicated entry contradicts the state, the error
// is a Dispute, because only the other replicas can tell whether this one or the leader is wrong.
func (r *Replica) dispute(index uint64, refusal error) error {
	if !r.replicated || !errors.Is(refusal, wal.ErrDamaged) {
		return fmt.Errorf("entry %d of the journal: %w", index, refusal)
	}
	term, err := r.files.TermOf(index)
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: %w", Dispute{index, term}, refusal)
}

// isOverruled reports whether a leader wrote an entry while its state was wrong.
func (r *Replica) isOverruled(index uint64) (bool, error) {
	if r.o.Disputed > 0 && index >= r.o.Disputed {
		return true, nil
	}
	if len(r.o.Overruled) == 0 {
		return false, nil
	}
	term, err := r.files.TermOf(index)
	return slices.ContainsFunc(r.o.Overruled, func(d Dispute) bool { return index >= d.Index && term == d.Term }), err
}

// applyOverruled takes the place of apply for an entry of a leader whose state was wrong. It keeps the publishes, which may have been
// acknowledged. The other records name messages by that leader's numbers, and might finish the wrong ones.
func (s *state) applyOverruled(index uint64, entry []byte, how applyContext) {
	s.index = index
	_ = forEachRecord(entry, func(r *record) error { // a malformed record ends the entry on all replicas alike
		if r.kind != kindPublish {
			return nil
		}
		t := s.topics[r.topic]
		if t == nil {
			t = s.add(r.topic)
			how.appeared(r.topic, "")
		}
		t.swept = false // the maintainer must look again for messages to free
		t.applyPublish(r, how)
		return nil
	})
}
