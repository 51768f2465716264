package tools

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// The flag that names nodes, for tools that add up counters.
const (
	httpNodes      = "nsqd-http-address"
	httpNodesUsage = "HTTP `address` of a node to query, instead of all nodes; repeat for more"
)

// nodeStats holds a node's response to /stats.
type nodeStats struct {
	api.Stats

	address string
	node    cluster.Producer // zero if the node was named
	member  *api.Member      // nil for a stock nsqd, and if the node was named
	err     error            // why it did not answer
}

// fetchStats fetches /stats concurrently from the named nodes or, if there are none, from all nodes in address order. missing has an
// error for each node that did not answer, and a cluster.Absent for each member that lookups leave out.
func fetchStats(ctx context.Context, c *cluster.Cluster, query url.Values) (all []nodeStats, missing []error, err error) {
	for _, address := range unique(c.Named) {
		all = append(all, nodeStats{address: address})
	}
	var members []api.Member
	if len(all) == 0 {
		nodes, err := c.Nodes(ctx)
		if err != nil {
			return nil, nil, err
		}
		members = c.Members(ctx) // afterwards, so that a node which dies in between is named
		for _, n := range nodes {
			one := nodeStats{address: n.HTTP(), node: n}
			if i := slices.IndexFunc(members, func(m api.Member) bool {
				return m.Present() && m.BroadcastAddress == n.BroadcastAddress && m.TCPPort == n.TCPPort
			}); i >= 0 {
				one.member = &members[i]
			}
			all = append(all, one)
		}
	}
	cluster.InParallel(len(all), func(i int) error {
		all[i].err = all[i].fetch(ctx, c, query)
		return nil
	})
	for _, a := range cluster.AbsentOf(members) {
		missing = append(missing, a)
	}
	for _, n := range all {
		if n.err != nil && n.member != nil {
			missing = append(missing, fmt.Errorf("node %s does not answer: %w", n.member.Name, n.err))
		} else if n.err != nil {
			missing = append(missing, n.err)
		}
	}
	return all, missing, nil
}

func (n *nodeStats) fetch(ctx context.Context, c *cluster.Cluster, query url.Values) error {
	if n.address == "" {
		return fmt.Errorf("node %s has no HTTP port", n.node.TCP())
	}
	all := url.Values{"format": {"json"}, "include_clients": {"false"}, "include_mem": {"false"}}
	maps.Copy(all, query)
	return c.API.Get(ctx, n.address, "/stats", all, &n.Stats)
}

// channelKey names a row of numbers: a channel, or a topic where channel is empty.
type channelKey struct{ topic, channel string }

func (k channelKey) compare(l channelKey) int {
	return cmp.Or(strings.Compare(k.topic, l.topic), strings.Compare(k.channel, l.channel))
}

// counters are a channel's numbers, or a topic's, on one node or on all.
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

func (c *counters) add(d counters) {
	c.Depth += d.Depth
	c.Backend += d.Backend
	c.InFlight += d.InFlight
	c.Deferred += d.Deferred
	c.Messages += d.Messages
	c.Bytes += d.Bytes
	c.Requeued += d.Requeued
	c.TimedOut += d.TimedOut
	c.Clients += d.Clients
	c.Nodes += d.Nodes
	c.Paused += d.Paused
	c.Throttled += d.Throttled
	c.OldestMs = max(c.OldestMs, d.OldestMs)
}

func oneIf(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// byKey returns the counters of each topic and channel of the node.
func (n *nodeStats) byKey() map[channelKey]counters {
	all := map[channelKey]counters{}
	for i := range n.Topics {
		t := &n.Topics[i]
		all[channelKey{t.Name, ""}] = counters{
			Depth: t.Depth, Backend: t.BackendDepth, Messages: t.MessageCount, Bytes: t.MessageBytes, Nodes: 1, Paused: oneIf(t.Paused),
			OldestMs: admin.AgeMs(t.Oldest),
		}
		for j := range t.Channels {
			c := &t.Channels[j]
			all[channelKey{t.Name, c.Name}] = counters{
				Depth: c.Depth, Backend: c.BackendDepth, InFlight: c.InFlight, Deferred: c.Deferred, Messages: c.MessageCount,
				Requeued: c.RequeueCount, TimedOut: c.TimeoutCount, Clients: c.ClientCount, Nodes: 1, Paused: oneIf(c.Paused),
				Throttled: oneIf(c.Throttled != ""), OldestMs: admin.AgeMs(c.Oldest),
			}
		}
	}
	return all
}

// sumByKey adds up the numbers of all nodes.
func sumByKey(nodes []nodeStats) map[channelKey]counters {
	all := map[channelKey]counters{}
	for _, n := range nodes {
		for key, c := range n.byKey() {
			sum := all[key]
			sum.add(c)
			all[key] = sum
		}
	}
	return all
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
