package tools

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/node/names"
)

// topicAndChannel reads the arguments [TOPIC] [CHANNEL].
func topicAndChannel(words []string) (topic, channel string, err error) {
	switch {
	case len(words) > 2:
		return "", "", cli.NoWords(words[2:])
	case len(words) > 0 && !names.ValidTopic(words[0]):
		return "", "", cli.WrongUsage("no topic can have the name %q", words[0])
	case len(words) > 1 && !names.ValidChannel(words[1]):
		return "", "", cli.WrongUsage("no channel can have the name %q", words[1])
	}
	words = append(slices.Clone(words), "", "")
	return words[0], words[1], nil
}

// checkQueue returns an error if lookups do not know a topic, or its channel, so that a mistyped name does not look like an empty queue.
func checkQueue(ctx context.Context, c *cluster.Cluster, topic, channel string) error {
	known, unknown, err := c.Ask(ctx, "/lookup", url.Values{"topic": {topic}})
	switch {
	case err != nil:
		return err
	case unknown:
		return fmt.Errorf("there is no topic %s", topic)
	case channel != "" && !slices.Contains(known.Channels, channel):
		return fmt.Errorf("topic %s has no channel %s (there are: %s)", topic, channel, cmp.Or(strings.Join(known.Channels, ", "), "none"))
	}
	return nil
}
