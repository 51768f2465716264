package tools

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/names"
)

// lookGuard keeps tail from dropping messages on a stock nsqd or a node of an earlier release. Those give the messages of a topic to its
// first channel, even an ephemeral one.
type lookGuard struct {
	source *source
	looks  sync.Map // TCP addresses of nodes on which tail only looks
	named  sync.Map // of the nodes that were reported as left out
}

// checkTimeout limits how long a hung node delays tail.
const checkTimeout = 2 * time.Second

// ask reports whether tail only looks on a node, or else whether the node is one of an earlier release.
func (g *lookGuard) ask(ctx context.Context, node cluster.Producer) (looks, earlier bool) {
	if _, known := g.looks.Load(node.TCP()); known || node.HTTP() == "" {
		return known, false
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var vitals api.Vitals
	if err := g.source.mesh.API.Get(ctx, node.HTTP(), "/vitals", nil, &vitals); err != nil {
		return false, false
	}
	if vitals.TailLooks {
		g.looks.Store(node.TCP(), true)
	}
	return vitals.TailLooks, !vitals.TailLooks
}

// checkBacklogs returns an error if a node would drop a backlog for tail.
func (g *lookGuard) checkBacklogs(ctx context.Context) error {
	mesh := g.source.mesh
	for _, topic := range g.source.topics {
		nodes, _ := mesh.Lookup(ctx, topic) // the consumer reports errors
		errs := cluster.InParallel(len(nodes), func(i int) error {
			ctx, cancel := context.WithTimeout(ctx, checkTimeout)
			defer cancel()
			if looks, _ := g.ask(ctx, nodes[i]); looks || nodes[i].HTTP() == "" {
				return nil
			}
			var stats api.Stats
			_ = mesh.API.Get(ctx, nodes[i].HTTP(), "/stats", url.Values{"format": {"json"}, "topic": {topic}}, &stats)
			if len(stats.Topics) != 1 || stats.Topics[0].Depth == 0 || len(stats.Topics[0].Channels) > 0 {
				return nil
			}
			return fmt.Errorf("%s would drop the backlog of topic %s (%s), because it is a stock nsqd or an earlier release: name a channel with --channel",
				nodes[i].TCP(), topic, cli.Plural(stats.Topics[0].Depth, "message"))
		})
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}

// choose leaves out the nodes of an earlier release while a topic has no lasting channel. They may get a backlog at any moment, by a
// takeover or a drain.
func (g *lookGuard) choose(ctx context.Context, topic string, found []string) []string {
	if !slices.ContainsFunc(found, func(address string) bool { _, looks := g.looks.Load(address); return !looks }) {
		return found
	}
	channels, _ := g.source.mesh.Channels(ctx, topic)
	if len(slices.DeleteFunc(channels, names.Ephemeral)) > 0 {
		return found
	}
	nodes, _ := g.source.mesh.Lookup(ctx, topic)
	earlier := make([]bool, len(nodes))
	cluster.InParallel(len(nodes), func(i int) error {
		_, earlier[i] = g.ask(ctx, nodes[i])
		return nil
	})
	for i, node := range nodes {
		if !earlier[i] {
			continue
		}
		found = slices.DeleteFunc(slices.Clone(found), func(address string) bool { return address == node.TCP() })
		if _, said := g.named.LoadOrStore(node.TCP(), true); !said {
			g.source.console.Say("%s is left out while topic %s has no channel: it runs an earlier release, and would drop what it shows", node.TCP(), topic)
		}
	}
	return found
}
