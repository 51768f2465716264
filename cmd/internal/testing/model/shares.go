package model

import "cmp"

// Shares says how much of a run was judged. A model that excuses everything finds no breach either.
type Shares struct {
	Acknowledged int           // messages
	Owed         int           // of these: owed until their FIN, and excused in no channel
	Excused      map[Cause]int // the others

	Deliveries int
	Counted    int // of these: only one number of attempts was right
	Timed      int // of these: an earlier delivery, or one after the FIN, would have been wrong
	Ordered    int // first attempts that were judged by first in, first out, and deliveries by the order of their key
}

// Cause is what has excused a message first.
type Cause string

const (
	byCrash    Cause = "a crash"
	byDelete   Cause = "a delete"
	byOperator Cause = "an empty, a drop or a replay"
	byPolicy   Cause = "a policy, for a reason that was judged"
	byRemoval  Cause = "a replacement or a cancel"
	byDoubt    Cause = "doubt about their channels"
)

// Add adds the shares of another run.
func (s *Shares) Add(other Shares) {
	s.Acknowledged += other.Acknowledged
	s.Owed += other.Owed
	if s.Excused == nil {
		s.Excused = map[Cause]int{}
	}
	for why, n := range other.Excused {
		s.Excused[why] += n
	}
	s.Deliveries += other.Deliveries
	s.Counted += other.Counted
	s.Timed += other.Timed
	s.Ordered += other.Ordered
}

// Shares returns the shares so far.
func (m *Model) Shares() Shares {
	s := m.shares
	s.Excused = map[Cause]int{}
	for _, msg := range m.messages {
		if !msg.acknowledged {
			continue
		}
		s.Acknowledged++
		switch {
		case msg.paid && msg.excused == "":
			s.Owed++
		case msg.mayBeRemoved():
			s.Excused[cmp.Or(msg.excused, byRemoval)]++
		default:
			s.Excused[cmp.Or(msg.excused, byDoubt)]++
		}
	}
	return s
}
