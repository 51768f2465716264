package receiver

// splitFactor is how many polls take one message after the first broken batch, and the factor by which
// each further one in a row raises that. With more, a worker recovers slowly from an accident; with
// less, it takes more broken answers to get past a message that is too large.
const splitFactor = 8

// splitter makes a worker's polls take single messages after a batch has broken off. One of its messages
// may be too large for the worker, and in a short queue they would form the same batch again.
//
// It tries no sizes in between. An answer that is only a little too large fits into the socket's buffer,
// so it would count as delivered, and cost all its messages an attempt.
type splitter struct {
	// singles is how many of the next polls take only one message.
	singles int

	// lastRun is the value with which singles last began. It is 0 if a batch has arrived since.
	lastRun int
}

// next returns how many messages a poll may take that asks for wanted.
func (s *splitter) next(wanted int) int {
	if s.singles == 0 {
		return wanted
	}
	s.singles--
	return 1
}

// brokeOff records that a batch of several messages could not be written.
func (s *splitter) brokeOff(size int) {
	if s.singles == 0 { // parallel polls that break together are one accident
		s.lastRun = min(max(s.lastRun, 1)*splitFactor, size)
		s.singles = s.lastRun
	}
}

// arrived records that a batch of several messages was written.
func (s *splitter) arrived() { s.lastRun = 0 }
