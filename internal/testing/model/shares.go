package model

// Shares says how much of a run was judged. A model that excuses everything finds no breach either.
type Shares struct {
	// Acknowledged counts the messages that got an OK, and Owed those of them that were owed until
	// their FIN, and excused in no channel that had them.
	Acknowledged, Owed int

	// Excused counts, by the name of the excuse, the messages that some channel was allowed to lose.
	// Missing counts those that it really never finished. A row with many of the first and none of the
	// second is too wide, or not needed.
	Excused, Missing map[string]int

	Deliveries int

	// Counted counts the deliveries for which only one number of attempts was right.
	Counted int

	// Timed counts those for which an earlier delivery, or one after the FIN, would have been wrong.
	Timed int

	// Ordered counts the first attempts that were judged by first in, first out, and the deliveries
	// that were judged by the order of their key.
	Ordered int
}

// Add adds the shares of another run.
func (s *Shares) Add(other Shares) {
	s.Acknowledged += other.Acknowledged
	s.Owed += other.Owed
	if s.Excused == nil {
		s.Excused, s.Missing = map[string]int{}, map[string]int{}
	}
	for name, n := range other.Excused {
		s.Excused[name] += n
		s.Missing[name] += other.Missing[name]
	}
	s.Deliveries += other.Deliveries
	s.Counted += other.Counted
	s.Timed += other.Timed
	s.Ordered += other.Ordered
}

// Shares returns the shares so far.
func (m *Model) Shares() Shares {
	s := m.shares
	s.Excused, s.Missing = map[string]int{}, map[string]int{}
	for _, msg := range m.messages {
		if msg.acknowledged {
			s.Acknowledged++
		}
		if msg.acknowledged && msg.paid && !msg.mayBeDropped {
			s.Owed++
		}
		for row, isMissing := range m.excusesOf(msg) {
			if s.Excused[row.name]++; isMissing {
				s.Missing[row.name]++
			}
		}
	}
	return s
}

// excusesOf returns the rows that have excused a message, each with whether it really is missing there.
func (m *Model) excusesOf(msg *message) map[*excuse]bool {
	if msg.okBefore == 0 && !msg.stored { // it needs no other excuse
		return map[*excuse]bool{loss{event{kind: runEnds}, m, msg, anyChannel}.excuse(): !msg.knownStored}
	}
	all := map[*excuse]bool{}
	for _, d := range msg.debts {
		all[d.excuse] = false
	}
	for _, row := range m.unpaid(msg) {
		all[row] = true
	}
	delete(all, nil)
	return all
}
