package tools

import (
	"context"
	"net/url"
	"sync"

	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// watchDuplicates returns a function that says how many publishes a topic has left out as duplicates since this call. A publisher gets OK for
// those too, so only the counters of the nodes can tell. They include the duplicates of other publishers.
func watchDuplicates(ctx context.Context, c *cluster.Cluster, topic string) (since func() int64) {
	ctx = context.WithoutCancel(ctx) // the summary follows an interrupt
	if !hasDedupe(ctx, c, topic) {
		return func() int64 { return 0 }
	}
	before := duplicatesByNode(ctx, c, topic)
	return func() (sum int64) {
		for node, now := range duplicatesByNode(ctx, c, topic) {
			if then := before[node]; then != unknownCount {
				sum += max(now-then, 0)
			}
		}
		return sum
	}
}

func hasDedupe(ctx context.Context, c *cluster.Cluster, topic string) bool {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var answer struct{ Rules policy.Rules }
	_ = c.Get(ctx, "/policy", url.Values{"topic": {topic}}, &answer) // a stock nsqlookupd has none
	return !policy.NewRules(answer.Rules).For(topic).Dedupe.IsZero()
}

// unknownCount stands for the counter of a node that does not answer.
const unknownCount = -1

func duplicatesByNode(ctx context.Context, c *cluster.Cluster, topic string) map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	nodes, _ := c.Lookup(ctx, topic)
	var mu sync.Mutex
	all := map[string]int64{}
	cluster.InParallel(len(nodes), func(i int) error {
		var stats api.Stats
		query, n := url.Values{"format": {"json"}, "topic": {topic}, "include_clients": {"false"}}, int64(unknownCount)
		if c.API.Get(ctx, nodes[i].HTTP(), "/stats", query, &stats) == nil && len(stats.Topics) == 1 {
			n = stats.Topics[0].Duplicates
		}
		mu.Lock()
		defer mu.Unlock()
		all[nodes[i].HTTP()] = n
		return nil
	})
	return all
}
