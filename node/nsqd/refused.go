package nsqd

import (
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// refusedPublish marks a failure as the answer to a publish.
type refusedPublish struct {
	topic string

	// reason says why the protocol has refused the publish. It is empty if the broker has refused it.
	reason api.Reason
}

// ofPublish records which topic's publish was refused and why, for Server.Refused. It never overwrites an earlier
// record.
func (f *failure) ofPublish(topic string, reason api.Reason) *failure {
	if f.publish == nil {
		f.publish = &refusedPublish{topic, reason}
	}
	return f
}

// markPublish labels the error from reading a publish as denied or invalid, for Server.Refused. A failed read gets no
// label, because the client has broken off and was not refused.
func (c *conn) markPublish(err error) error {
	topic := ""
	if c.to != nil {
		topic = c.to.name
	}
	switch f, isFailure := errors.AsType[*failure](err); {
	case !isFailure:
	case f.isAccessDenial():
		return f.ofPublish(topic, api.RefusedDenied)
	case f.err == nil:
		return f.ofPublish(topic, api.RefusedInvalid)
	}
	return err
}

// reportRefusal calls s.Refused if the error that ends a connection is the refusal of a publish; every refusal ends its
// connection. A failure that is already answered was reported then.
func (s *Server) reportRefusal(err error) {
	if f, ok := errors.AsType[*failure](err); ok && !f.answered && f.publish != nil && s.Refused != nil {
		s.Refused(f.publish.topic, f.publish.reason, f.err)
	}
}

// refuseDelay refuses a DPUB whose delay is beyond the limit. Stock clients get stock's text, so for them only the log
// names the setting.
func (c *conn) refuseDelay(ms int64, limit time.Duration) error {
	f := fail(invalid, "DPUB timeout %d out of range 0-%d", ms, limit.Milliseconds())
	f.err = queue.DelayTooLong(limit)
	if c.negotiated.reportRetries {
		f.text += ": " + f.err.Error()
	}
	return f.ofPublish(c.to.name, api.RefusedInvalid)
}

// demandTLS refuses a command on a connection without TLS.
func demandTLS(verb, topic, channel []byte) error {
	f := fail(invalid, "cannot %s in current state (TLS required)", string(verb))
	switch string(verb) {
	case "PUB", "DPUB", "MPUB":
		return f.ofPublish(string(topic), api.RefusedDenied)
	case "SUB":
		return ofConsumer(f, string(topic), string(channel))
	}
	return f
}
