package commands

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// The flag that names nodes, for tools that add up counters.
const (
	httpNodes      = "nsqd-http-address"
	httpNodesUsage = "HTTP `address` of a node to query, instead of all nodes; repeat for more"
)

// channelKey names a row of numbers: a channel, or a topic where channel is empty.
type channelKey struct{ topic, channel string }

func (k channelKey) compare(l channelKey) int {
	return cmp.Or(strings.Compare(k.topic, l.topic), strings.Compare(k.channel, l.channel))
}

// counters are a channel's numbers, or a topic's, under the names that /stats has for them.
type counters struct {
	Depth     int64 `json:"depth"`
	Backend   int64 `json:"backend_depth"`
	InFlight  int64 `json:"in_flight_count"`
	Deferred  int64 `json:"deferred_count"`
	Messages  int64 `json:"message_count"`
	Bytes     int64 `json:"message_bytes,omitempty"` // of a topic only
	Requeued  int64 `json:"requeue_count"`
	TimedOut  int64 `json:"timeout_count"`
	Clients   int64 `json:"client_count"`
	Nodes     int64 `json:"nodes"`
	Paused    int64 `json:"paused_nodes"`
	Throttled int64 `json:"throttled_nodes,omitempty"`
	OldestMs  int64 `json:"oldest_ms"` // age of the first waiting message; 0 if there is none, or if it is not known
}

func channelCounters(c *admin.ChannelRow) counters {
	return counters{
		Depth: c.Depth, Backend: c.OnDisk, InFlight: c.InFlight, Deferred: c.Deferred, Messages: c.Messages, Requeued: c.Requeues,
		TimedOut: c.Timeouts, Clients: c.Clients, Nodes: int64(len(c.Nodes)), Paused: int64(c.Paused), Throttled: int64(c.ThrottledOn),
		OldestMs: c.OldestMs,
	}
}

// topicCounters returns the numbers of a topic without those of its channels.
func topicCounters(t *admin.TopicRow) counters {
	return counters{
		Depth: t.TopicDepth, Backend: t.TopicOnDisk, Messages: t.Messages, Bytes: t.Bytes, Nodes: int64(len(t.Nodes)), Paused: int64(t.Paused),
		OldestMs: t.OldestMs,
	}
}

func sortedChannelKeys[V any](m map[channelKey]V) []channelKey {
	return slices.SortedFunc(maps.Keys(m), channelKey.compare)
}

// state says on how many nodes the topic or channel is paused, or that it is throttled.
func (c *counters) state(p cli.Paint) string {
	switch {
	case c.Paused == 0 && c.Throttled > 0:
		return "throttled"
	case c.Paused == 0:
		return ""
	case c.Paused == c.Nodes:
		return p.Warn("paused")
	}
	return p.Warn(fmt.Sprintf("paused on %d of %d", c.Paused, c.Nodes))
}
