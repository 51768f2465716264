package queue

// Restraint says whether a channel holds messages back from one consumer in particular.
type Restraint uint8

// The restraints.
const (
	Unrestrained   Restraint = iota
	AwaitsSuspects           // it has nothing in flight, and is reserved for messages that may have crashed a worker
	HeldBack                 // it keeps failing, or is reserved and has messages in flight
)

// SetDemand takes the place of SetReady for a consumer that polls. It asks for n more messages, whatever is in flight.
// Each delivery uses up one of them, and the end of a delivery makes no room. The result is valid if n is above 0.
func (s *Subscription) SetDemand(n int) Restraint {
	c := s.channel
	c.mu.Lock()
	s.polls, s.demand = true, int32(n)
	s.capacityChanged()
	s.taker.SetMayHaveEnded(s.readyCount == 0)
	if n == 0 {
		c.dealer.Sleep(&s.taker)
	}
	restraint := s.restraint()
	c.unlockAndDispatch()
	return restraint
}

// restraint is for a consumer that is ready. c.mu is held.
func (s *Subscription) restraint() Restraint {
	switch {
	case s.reserved && s.unanswered() == 0:
		return AwaitsSuspects
	case !s.taker.Works():
		return HeldBack
	}
	return Unrestrained
}
