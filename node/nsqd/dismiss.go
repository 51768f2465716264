package nsqd

import (
	"errors"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// errDismissed ends a connection without an error frame, as a node that has stopped would. Clients
// expect that and connect elsewhere, whereas some take a failed SUB for a fatal error.
var errDismissed = errors.New("the node is stopping, and takes no more consumers")

// DismissIdleConsumers closes the subscribed connections that have no message in flight, and from now
// on each one that sends SUB. A stopping node calls it again and again, after its deliveries have ended.
func (s *Server) DismissIdleConsumers() {
	s.dismissing.Store(true)
	s.CloseIdleConsumers()
}

// CloseIdleConsumers is like DismissIdleConsumers, without an effect on later connections.
func (s *Server) CloseIdleConsumers() {
	for _, c := range s.tcp.Sessions() {
		c.mu.Lock()
		sub := c.consumer.sub
		c.mu.Unlock()
		if sub != nil && sub.Stats().InFlight == 0 && !c.owesAnswers.Load() {
			c.raw.Close()
		}
	}
}

// dismissal says how a stopping node closes a connection that sends SUB. Lookups still list the node,
// so clients come back throughout its wait. The listener stays open, because a refused connection
// crashes nsqjs programs that have no error handler.
type dismissal uint8

const (
	// closeAfterPause slows down go-nsq, which reconnects as soon as a connection has ended.
	closeAfterPause dismissal = iota

	// closeAtOnce suits package client, which backs off only if its connections are short.
	closeAtOnce

	// closeAfterOK suits nsqjs. For each connection that ends before the OK, it forgets a healthy one,
	// which then ignores maxInFlight and pauses.
	closeAfterOK
)

// dismissPause is the pause of closeAfterPause. A longer one holds up the consumers that a load
// balancer has sent here.
const dismissPause = 2 * time.Second

func (id *identity) dismissal() dismissal {
	switch {
	case strings.HasPrefix(id.UserAgent, "nsqjs/"):
		return closeAfterOK
	case id.ReportDuplicates: // only package client asks for that
		return closeAtOnce
	}
	return closeAfterPause
}

// dismissAtSubscribe returns the error that ends the connection in place of a subscription.
func (c *conn) dismissAtSubscribe() error {
	switch c.negotiated.dismissal {
	case closeAfterPause:
		sleep.For(c.server.tcp.Context(), dismissPause)
	case closeAfterOK:
		c.work.answers = append(c.work.answers, okFrame...)
	case closeAtOnce:
	}
	return errDismissed
}
