package tools

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/node/names"
)

const channelsManual = `nsqmesh channel list lists all channels or those of a topic, with their numbers
added up over all nodes.

usage: nsqmesh channel list [options] [TOPIC]

    nsqmesh channel list orders
        all channels of orders

    nsqmesh channel list orders -o json |
        jq '.channels[] | select(.depth > 1000)'
        those that are behind
`

func Channels() cli.Command {
	return cli.ToolCommand("channel list", "list the channels of a topic", channelsManual, func(f *cli.Flags) cli.Run {
		t := &channelsTool{}
		f.Add(&cli.Once{Text: &t.topic}, "topic", "`topic` to list; can also be given as an argument")
		return cluster.NewFlags().AddNodes(f, httpNodes, httpNodesUsage).With(t.run)
	})
}

type channelsTool struct {
	topic string
}

// channelRow is a channel in the output of channels.
type channelRow struct {
	Topic   string `json:"topic,omitempty"` // in a list of all topics
	Channel string `json:"channel"`
	counters
}

func (t *channelsTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	if len(words) == 0 && t.topic == "" {
		return listAllChannels(ctx, c, std)
	}
	if len(words) == 1 && t.topic == "" {
		t.topic, words = words[0], nil
	}
	switch {
	case t.topic == "":
		return cli.WrongUsage("which topic? nsqmesh channel list TOPIC")
	case !names.ValidTopic(t.topic):
		return cli.WrongUsage("--topic is invalid: %q", t.topic)
	case len(words) > 0:
		return cli.NoWords(words)
	}
	list, err := c.List(ctx, url.Values{"topic": {t.topic}}, std)
	if err != nil {
		return err
	}
	var known []string
	if len(c.Named) == 0 {
		if known, err = c.Channels(ctx, t.topic); err != nil {
			return err
		}
		if len(list.Topics)+len(known) == 0 {
			return errors.Join(append([]error{cli.NotFound("topic %s is not known", t.topic)}, c.Missing(ctx, list.Coverage)...)...)
		}
	}
	rows := channelRows(list.Channels, known)
	table := channelTable(rows, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"topic": t.topic, "channels": rows}, "no channels"), c.Uncovered(ctx, list.Coverage, std))
}

func listAllChannels(ctx context.Context, c *cluster.Cluster, std cli.Stdio) error {
	list, err := c.List(ctx, nil, std)
	if err != nil {
		return err
	}
	onNodes := map[string][]admin.ChannelRow{}
	for _, row := range list.Channels {
		onNodes[row.Topic] = append(onNodes[row.Topic], row)
	}
	rows := []channelRow{}
	for _, topic := range list.Topics {
		var known []string
		if len(onNodes[topic.Name]) == 0 && len(c.Named) == 0 { // before its first message, only lookups know a topic's channels
			known, err = c.Channels(ctx, topic.Name)
		}
		if err != nil {
			return err
		}
		for _, row := range channelRows(onNodes[topic.Name], known) {
			row.Topic = topic.Name
			rows = append(rows, row)
		}
	}
	table := channelTable(rows, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"channels": rows}, "no channels"), c.Uncovered(ctx, list.Coverage, std))
}

// channelRows returns the channels of a topic that nodes have, and those that lookups know without being on any node.
func channelRows(onNodes []admin.ChannelRow, known []string) []channelRow {
	all := map[string]counters{}
	for _, name := range known {
		all[name] = counters{}
	}
	for i := range onNodes {
		all[onNodes[i].Name] = channelCounters(&onNodes[i])
	}
	rows := []channelRow{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		rows = append(rows, channelRow{Channel: name, counters: all[name]})
	}
	return rows
}

func channelTable(rows []channelRow, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"CHANNEL", " DEPTH", " IN FLIGHT", " DEFERRED", " REQUEUED", " TIMED OUT", " MESSAGES", " CONSUMERS", " NODES", " OLDEST", "STATE"}}
	for _, r := range rows {
		t.Add(strings.TrimPrefix(r.Topic+"/"+r.Channel, "/"), r.Depth, r.InFlight, r.Deferred, r.Requeued, r.TimedOut, r.Messages, r.Clients, r.Nodes, ageCell(r.OldestMs), r.state(p))
	}
	return t
}
