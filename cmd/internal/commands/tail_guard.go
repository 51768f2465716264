package commands

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// checkTimeout limits how long a hung node delays tail.
const checkTimeout = 2 * time.Second

// checkBacklogs returns an error if a node would drop a backlog for tail. A stock nsqd gives the messages of a topic to
// its first channel, even an ephemeral one.
func checkBacklogs(ctx context.Context, mesh *cluster.Cluster, topics []string) error {
	for _, topic := range topics {
		nodes, _ := mesh.Lookup(ctx, topic) // the consumer reports errors
		errs := cluster.InParallel(len(nodes), func(i int) error {
			ctx, cancel := context.WithTimeout(ctx, checkTimeout)
			defer cancel()
			if nodes[i].HTTP() == "" {
				return nil
			}
			var vitals api.Vitals
			if err := mesh.API.Get(ctx, nodes[i].HTTP(), "/vitals", nil, &vitals); err == nil && vitals.TailLooks {
				return nil // this node keeps the backlog
			}
			var stats api.Stats
			_ = mesh.API.Get(ctx, nodes[i].HTTP(), "/stats", url.Values{"format": {"json"}, "topic": {topic}}, &stats)
			awaitsFirstChannel := len(stats.Topics) == 1 && stats.Topics[0].Depth != 0 && len(stats.Topics[0].Channels) == 0
			if !awaitsFirstChannel {
				return nil
			}
			return fmt.Errorf("%s would drop the backlog of topic %s (%s), as a stock nsqd does: name a channel with --channel, and add --consume",
				nodes[i].TCP(), topic, cli.Plural(stats.Topics[0].Depth, "message"))
		})
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}
