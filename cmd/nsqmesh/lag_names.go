package main

import (
	"context"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/grammar"
)

// lagNames holds the channels that lag is asked about, by topic. An empty name stands for all.
type lagNames map[string][]string

// readLagNames reads TOPIC[/CHANNEL]... Of two words the second is a channel if no topic has that name.
func readLagNames(ctx context.Context, c *cluster.Cluster, words []string) lagNames {
	if len(words) == 2 {
		topics, _ := c.Topics(ctx) // an error comes again with the listing
		channels, _ := c.Channels(ctx, words[0])
		if !slices.Contains(topics, words[1]) && slices.Contains(channels, words[1]) {
			return lagNames{words[0]: words[1:]}
		}
	}
	names := lagNames{}
	for _, word := range words {
		topic, channel, _ := grammar.CutChannel(word)
		names[topic] = append(names[topic], channel)
	}
	return names
}

func (n lagNames) topics() []string { return slices.Sorted(maps.Keys(n)) }

// excludes reports whether a row is of another channel. Messages in the topic queue concern every channel.
func (n lagNames) excludes(r lagRow) bool {
	return len(n) > 0 && r.Channel != "" && !slices.Contains(n[r.Topic], "") && !slices.Contains(n[r.Topic], r.Channel)
}

// check returns an error for a name that does not exist, which must not look like a queue without a backlog.
func (n lagNames) check(ctx context.Context, c *cluster.Cluster) error {
	for _, topic := range n.topics() {
		for _, channel := range n[topic] {
			if err := c.CheckQueue(ctx, topic, channel); err != nil {
				return err
			}
		}
	}
	return nil
}
