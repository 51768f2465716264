package commands

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

const createUsage = "create the channel if it does not exist, without a warning or a question"

// newChannelWarning returns what to tell a user whose command is about to create a non-ephemeral channel, since the name may be mistyped. It
// returns nothing if the channel exists or is ephemeral, or if the mesh does not answer.
func newChannelWarning(ctx context.Context, c *cluster.Cluster, topic, channel string) []string {
	if names.Ephemeral(channel) {
		return nil
	}
	known, err := c.Channels(ctx, topic)
	if err != nil || slices.Contains(known, channel) {
		return nil
	}
	state := "it gets the messages that wait in the topic"
	if known = slices.DeleteFunc(known, names.Ephemeral); len(known) > 0 {
		state = "the topic has " + strings.Join(known, ", ")
	}
	return []string{fmt.Sprintf("channel %s of topic %s is new (%s), and collects messages until it is deleted",
		channel, topic, state)}
}
