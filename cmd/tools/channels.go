package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/node/names"
)

const channelsManual = `nsqmesh channels lists the channels of a topic, with their numbers added up over
all nodes.

usage: nsqmesh channels [options] TOPIC

    nsqmesh channels orders
        all channels of orders

    nsqmesh channels orders --json |
        jq '.channels[] | select(.depth > 1000)'
        those that are behind
`

func Channels() cli.Command {
	return cli.ToolCommand("channels", "list the channels of a topic", channelsManual, func(f *cli.Flags) cli.Run {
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
	Channel string `json:"channel"`
	counters
}

func (t *channelsTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	if len(words) == 1 && t.topic == "" {
		t.topic, words = words[0], nil
	}
	switch {
	case t.topic == "":
		return cli.WrongUsage("which topic? nsqmesh channels TOPIC")
	case !names.ValidTopic(t.topic):
		return cli.WrongUsage("--topic is invalid: %q", t.topic)
	case len(words) > 0:
		return cli.NoWords(words)
	}
	rows, failed, err := t.rows(ctx, c)
	if err != nil {
		return err
	}
	table := channelTable(rows, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"topic": t.topic, "channels": rows}, "no channels"), incomplete(std, failed))
}

func (t *channelsTool) rows(ctx context.Context, c *cluster.Cluster) (rows []channelRow, failed []error, err error) {
	query := url.Values{"topic": {t.topic}}
	nodes, failed, err := fetchStats(ctx, c, query)
	if err != nil {
		return nil, nil, err
	}
	sums := sumByKey(nodes)
	found := len(c.Named) > 0 || len(sums) > 0
	if len(c.Named) == 0 {
		answer, unknown, err := c.Ask(ctx, "/lookup", query)
		if err != nil {
			return nil, nil, err
		}
		found = found || !unknown
		for _, name := range answer.Channels { // which may be known without being on any node
			if key := (channelKey{t.topic, name}); sums[key].Nodes == 0 {
				sums[key] = counters{}
			}
		}
	}
	if !found {
		return nil, nil, errors.Join(append([]error{fmt.Errorf("topic %s is not known", t.topic)}, failed...)...)
	}
	rows = []channelRow{}
	for _, key := range sortedChannelKeys(sums) {
		if key.channel != "" {
			rows = append(rows, channelRow{key.channel, sums[key]})
		}
	}
	return rows, failed, nil
}

func channelTable(rows []channelRow, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"CHANNEL", " DEPTH", " IN FLIGHT", " DEFERRED", " REQUEUED", " TIMED OUT", " MESSAGES", " CLIENTS", " NODES", " OLDEST", "STATE"}}
	for _, r := range rows {
		t.Add(r.Channel, r.Depth, r.InFlight, r.Deferred, r.Requeued, r.TimedOut, r.Messages, r.Clients, r.Nodes, ageCell(r.OldestMs), r.state(p))
	}
	return t
}
