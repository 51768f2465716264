package commands

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/names"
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

// run lists the channels of one topic or of all, including channels that are created but not yet on any node.
func (t *channelsTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	topic := t.topic
	if len(words) > 0 {
		topic = words[0]
	}
	switch {
	case len(words) > 0 && t.topic != "":
		return cli.NoWords(words)
	case len(words) > 0 && topic == "":
		return cli.WrongUsage("which topic? nsqmesh channel list TOPIC")
	case topic != "" && !names.ValidTopic(topic):
		return cli.WrongUsage("--topic is invalid: %q", topic)
	}
	list, err := c.List(ctx, admin.Params("topic", topic), std)
	if err != nil {
		return err
	}
	if topic != "" && len(list.Topics) == 0 && len(c.Named) == 0 {
		return errors.Join(append([]error{cli.NotFound("topic %s is not known", topic)}, c.Missing(ctx, list.Coverage)...)...)
	}
	// A lookup costs a request, so a list of all topics makes one only where the listing shows no channels or no nodes.
	needsLookup := func(row admin.TopicRow) bool { return topic != "" || row.Channels == 0 || isOnNoNode(row) }
	rows, err := channelRows(ctx, c, list, needsLookup)
	if err != nil {
		return err
	}
	result := map[string]any{"channels": rows}
	if topic != "" {
		result["topic"] = topic
		for i := range rows {
			rows[i].Topic = ""
		}
	}
	table := channelTable(rows, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, result, "no channels"), c.Uncovered(ctx, list.Coverage, std))
}

// isOnNoNode reports whether no node has a topic yet. Until then only lookups know its channels.
func isOnNoNode(t admin.TopicRow) bool { return len(t.Nodes)+len(t.Away) == 0 }

// channelRows returns the channels of a listing. For the topics that lookUp selects, it also asks the lookup API, which
// knows channels that are created but not yet on any node.
func channelRows(ctx context.Context, c *cluster.Cluster, list *admin.Listing, lookUp func(admin.TopicRow) bool) ([]channelRow, error) {
	const atOnce = 16
	all := map[channelKey]counters{}
	for topics := range slices.Chunk(list.Topics, atOnce) {
		var known [atOnce][]string
		errs := cluster.InParallel(len(topics), func(i int) (err error) {
			if len(c.Named) == 0 && lookUp(topics[i]) {
				known[i], err = c.Channels(ctx, topics[i].Name)
			}
			return err
		})
		if err := cmp.Or(errs...); err != nil {
			return nil, err
		}
		for i, channels := range known {
			for _, name := range channels {
				all[channelKey{topics[i].Name, name}] = counters{}
			}
		}
	}
	for _, row := range list.Channels {
		all[channelKey{row.Topic, row.Name}] = channelCounters(&row)
	}
	return cli.Map(sortedChannelKeys(all), func(k channelKey) channelRow { return channelRow{k.topic, k.channel, all[k]} }), nil
}

func channelTable(rows []channelRow, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"CHANNEL", " DEPTH", " IN FLIGHT", " DEFERRED", " REQUEUED", " TIMED OUT", " MESSAGES", " CONSUMERS", " NODES", " OLDEST", "STATE"}}
	for _, r := range rows {
		t.Add(strings.TrimPrefix(r.Topic+"/"+r.Channel, "/"), r.Depth, r.InFlight, r.Deferred, r.Requeued, r.TimedOut, r.Messages, r.Clients, r.Nodes, ageCell(r.OldestMs), r.state(p))
	}
	return t
}
