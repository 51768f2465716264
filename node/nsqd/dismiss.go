package nsqd

import "errors"

// errDismissed ends a connection without an error frame, as a node that has stopped would. Clients
// expect that and connect elsewhere, whereas some take a failed SUB for a fatal error.
var errDismissed = errors.New("the node is stopping, and takes no more consumers")

// DismissIdleConsumers closes the subscribed connections that have no message in flight, and from now
// on each one that sends SUB. A stopping node calls it again and again, after its deliveries have ended.
func (s *Server) DismissIdleConsumers() {
	s.dismissing.Store(true)
	for _, c := range s.tcp.Sessions() {
		c.mu.Lock()
		sub := c.consumer.sub
		c.mu.Unlock()
		if sub != nil && sub.Stats().InFlight == 0 && !c.owesAnswers.Load() {
			c.raw.Close()
		}
	}
}
