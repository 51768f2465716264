package nsqd

import (
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A client that sends "fields" in IDENTIFY gets it back, and may then send "FIELDS topic". The response is a JSON object
// with those of the topic's settings that decide which publishes must keep their order.

// reportFields handles FIELDS.
func (c *conn) reportFields(topic string) error {
	if !names.ValidTopic(topic) {
		return invalidTopic("FIELDS", topic)
	}
	if err := c.checkPublisher("FIELDS", topic); err != nil {
		return err
	}
	limits, settings := c.server.broker.Policies().For(topic), policy.Policy{}
	if !limits.Key.IsZero() {
		settings[policy.Key] = limits.Key.String()
	}
	if !limits.Replace.IsZero() {
		settings[policy.ReplaceSetting] = limits.Replace.String()
	}
	if limits.RequireFields {
		settings[policy.RequireFields] = "true"
	}
	c.work.answers = appendFrame(c.work.answers, frameResponse, settings.Encode())
	return c.flush()
}
