package commands

import (
	"context"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

// lagNames holds the channels that lag is asked about, by topic. An empty name stands for all.
type lagNames map[string][]string

// readNames parses the arguments TOPIC[/CHANNEL]... into channels by topic, where "" means all. "orders billing" means
// two topics, unless billing is no topic but a channel of orders.
func (t *lagTool) readNames(ctx context.Context, c *cluster.Cluster, words []string) (lagNames, error) {
	q := t.queues
	q.AddTopics(words...)
	if t.flags.Given("channel") {
		topic, channel, err := q.OneValid()
		return lagNames{topic: {channel}}, err
	}
	if len(q.Topics) == 2 && len(q.Pairs) == 0 {
		topics, _ := c.Topics(ctx) // if this fails, the listing fails too and reports it
		channels, _ := c.Channels(ctx, q.Topics[0])
		if !slices.Contains(topics, q.Topics[1]) && slices.Contains(channels, q.Topics[1]) {
			return lagNames{q.Topics[0]: q.Topics[1:]}, nil
		}
	}
	names := lagNames(q.Pairs)
	for _, topic := range q.Topics {
		namedWithoutChannel := names[topic] == nil || slices.Contains(words, topic)
		if namedWithoutChannel {
			names[topic] = append(names[topic], "")
		}
	}
	return names, nil
}

func (n lagNames) topics() []string { return slices.Sorted(maps.Keys(n)) }

// excludes reports whether a row is of a channel that the user has not asked about. An empty name in n means all
// channels of the topic. The topic's own row always stays, because its messages are bound for every channel.
func (n lagNames) excludes(r lagRow) bool {
	asked := len(n) == 0 || slices.Contains(n[r.Topic], "") || slices.Contains(n[r.Topic], r.Channel)
	return r.Channel != "" && !asked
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
