package cluster

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// CheckQueue returns an error if lookups do not know a topic, or its channel, so that a mistyped name does not look like an empty queue.
func (c *Cluster) CheckQueue(ctx context.Context, topic, channel string) error {
	known, unknown, err := c.Ask(ctx, "/lookup", url.Values{"topic": {topic}})
	switch {
	case err != nil:
		return err
	case unknown:
		return cli.NotFound("there is no topic %s", topic)
	case channel != "" && !slices.Contains(known.Channels, channel):
		return cli.NotFound("topic %s has no channel %s (there are: %s)", topic, channel, cmp.Or(strings.Join(known.Channels, ", "), "none"))
	}
	return nil
}
