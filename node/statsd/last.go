package statsd

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

const (
	// lastWindow is the longest time that the last report adds to a stop, with the lookup of the server.
	lastWindow = time.Second

	// lastPause is the longest pause between two of its datagrams, so that a short report is quick.
	lastPause = 5 * time.Millisecond
)

// LastReport reads the statistics of a stopping node, and returns the function that sends them within
// a second. A statsd server keeps the last value of a gauge, so it would otherwise count the messages that
// have left the node forever. Call it after Run has returned, while the queues are open.
func (p *Pusher) LastReport() (send func(context.Context)) {
	topics := p.source.Stats("", "")
	for i := range topics {
		topics[i] = afterStop(topics[i])
	}
	packets := slices.Concat(p.unsent, p.reportOf(topics)) // the unsent counters are in no other report
	return func(ctx context.Context) {
		began := time.Now()
		conn, err := p.dial(ctx)
		if err == nil {
			defer conn.Close()
			err = p.send(ctx, conn, packets, min(lastWindow-time.Since(began), lastPause*time.Duration(len(packets))))
		}
		if err != nil && ctx.Err() == nil {
			p.o.Log.Warn("failed to push the last report to statsd", "address", p.o.Address, "err", err)
		}
	}
}

// afterStop returns a topic with only the messages that wait for the stopped node. Another node reports
// the replicated ones, and the ephemeral ones are gone.
func afterStop(t api.Topic) api.Topic {
	t.Depth -= t.Replicated
	if names.Ephemeral(t.Name) {
		t.Depth = 0
	}
	t.BackendDepth = min(t.BackendDepth, t.Depth)
	t.Channels = slices.Clone(t.Channels)
	for i := range t.Channels {
		c := &t.Channels[i]
		remaining := c.Depth + c.InFlight + c.Deferred - c.Replicated
		if names.Ephemeral(t.Name) || names.Ephemeral(c.Name) {
			remaining = 0
		}
		c.Deferred = min(c.Deferred, remaining)
		c.Depth = remaining - c.Deferred
		c.BackendDepth = min(c.BackendDepth, c.Depth)
		c.InFlight, c.ClientCount = 0, 0
	}
	return t
}
