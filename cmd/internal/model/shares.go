package model

// Shares says how much of a run was judged. A model that excuses everything finds no breach either.
type Shares struct {
	Acknowledged int // messages
	Owed         int // of these: owed until their FIN, and excused in no channel
	Named        int // of these: dropped by a policy, by name and for a reason that was judged

	Deliveries int
	Counted    int // of these: only one number of attempts was right
	Timed      int // of these: an earlier delivery, or one after the FIN, would have been wrong
	Ordered    int // first attempts that were judged by first in, first out, and deliveries by the order of their key
}

// Add adds the shares of another run.
func (s *Shares) Add(other Shares) {
	s.Acknowledged += other.Acknowledged
	s.Owed += other.Owed
	s.Named += other.Named
	s.Deliveries += other.Deliveries
	s.Counted += other.Counted
	s.Timed += other.Timed
	s.Ordered += other.Ordered
}

// Shares returns the shares so far.
func (m *Model) Shares() Shares {
	s := m.shares
	for _, msg := range m.messages {
		if !msg.acknowledged {
			continue
		}
		s.Acknowledged++
		if msg.named {
			s.Named++
		} else if msg.paid && !msg.excused {
			s.Owed++
		}
	}
	return s
}
