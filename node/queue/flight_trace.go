package queue

import (
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
	"github.com/nsqmesh/nsqmesh/node/internal/traces"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// KeepTrace keeps the whole text of the error with which this consumer is about to fail some messages.
// why and text must be cleaned. The first message that is still in flight serves as the example.
func (s *Subscription) KeepTrace(ids []message.ID, why Failure, text string) {
	if text == "" || why.Outcome == Postponed {
		return
	}
	e := exampleOf(why, text)
	c := s.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		if f, _, err := s.flightOf(id); err == nil {
			c.keepTrace(f, s.worker, e)
			return
		}
	}
}

func exampleOf(why Failure, text string) *traces.Example {
	return traces.NewExample(api.Trace{Reason: why.Outcome.Reason(), Error: why.Error, Text: text})
}

// keepTrace keeps a trace with a delivery as its example. c.mu is held.
func (c *Channel) keepTrace(f *flight, worker string, e *traces.Example) {
	if c.ended {
		return
	}
	wall, _ := c.contents.clock()
	e.ID, e.Attempt = c.contents.inFlight.failure(f, TimedOut).ID.String(), int(f.message.Attempts)
	e.Worker, e.Time = worker, time.Unix(0, wall).UTC()
	c.options.traces.Add(c.fullName(), e)
}

// Traces returns the latest example of each trace that this node's consumers have sent, the newest first.
func (c *Channel) Traces() []api.Trace { return c.options.traces.Of(c.fullName()) }

func (c *Channel) fullName() api.QueueName {
	return api.QueueName{Topic: c.contents.topic, Channel: c.name}
}

// checkRoomForTraces keeps traces out of the space that a stop and the other state files need.
func (o *Options) checkRoomForTraces(bytes int64) error {
	if o.Overflow == nil {
		return nil
	}
	return o.Overflow.Check(overflow.Write{Kind: overflow.Replacing, ToDisk: bytes})
}

func (b *Broker) hasChannel(name api.QueueName) bool {
	t := b.FindTopic(name.Topic)
	return t != nil && t.FindChannel(name.Channel) != nil
}
