package nsqd

import (
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// ofConsumer records in a failure which channel its client has asked for, for Server.TurnedAway.
func ofConsumer(err error, topic, channel string) error {
	if f, ok := errors.AsType[*failure](err); ok {
		f.wanted = api.QueueName{Topic: topic, Channel: channel}
	}
	return err
}

// reportLockout calls Server.LockedOut and Server.TurnedAway if the connection ends with err because the
// client is not let in. A library without a secret hangs up or falls silent, so none of its commands is
// ever refused.
func (c *conn) reportLockout(err error) {
	o := &c.server.o
	if o.Auth == nil && !o.TLSRequired {
		return
	}
	from := c.raw.RemoteAddr().String()
	f, refused := errors.AsType[*failure](err)
	isProbe := !c.hasNegotiated && (!refused || f.wanted.Topic == "")
	switch {
	case refused && f.isAccessDenial(): // the Authorizer has recorded it
		c.server.reportTurnedAway(access.LockoutOf(from, f.err), f)
	case isProbe:
	case refused && o.TLSRequired && c.tls == nil:
		c.server.reportUntried(from, err)
		c.server.reportTurnedAway(access.LockoutWithoutTLS(from), f)
	case o.Auth != nil && c.credentials == nil:
		c.server.reportUntried(from, fmt.Errorf("it left without logging in: %w", err))
		c.server.reportTurnedAway(access.LockoutOf(from, nil), f)
	}
}

func (s *Server) reportUntried(from string, why error) {
	if s.LockedOut != nil {
		s.LockedOut(access.TCP, from, why)
	}
}

// reportTurnedAway calls s.TurnedAway, unless f refuses a publish, which s.Refused is told. f may be nil.
func (s *Server) reportTurnedAway(l api.Lockout, f *failure) {
	if s.TurnedAway == nil || (f != nil && f.publish != nil) {
		return
	}
	if f != nil && f.wanted.Topic != "" {
		l.Topic, l.Channel = f.wanted.Topic, f.wanted.Channel
	}
	s.TurnedAway(l)
}
