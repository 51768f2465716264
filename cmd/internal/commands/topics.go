package commands

import (
	"cmp"
	"context"
	"path"
	"slices"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

const topicsManual = `nsqmesh topic list lists topics, with their numbers added up over all nodes,
their durability, replicas and retention.

usage: nsqmesh topic list [options] [PATTERN...]

    nsqmesh topic list
        all topics; the backlog is the number of messages that the slowest
        channel has yet to deliver

    nsqmesh topic list 'orders*' -o json
        those whose names match, as JSON

    nsqmesh topic list --names
        only the names, for scripts; works even if other nodes are down

It fails (exit status 1) if a node is dead or does not answer, and names it.
nsqmesh topic info TOPIC shows one topic in full.
`

func Topics() cli.Command {
	return cli.ToolCommand("topic list", "list topics and their backlogs", topicsManual, func(f *cli.Flags) cli.Run {
		t := &topicsTool{}
		f.Add(&t.names, "names", "print only the names")
		return cluster.NewFlags().AddNodes(f, httpNodes, httpNodesUsage).With(t.run)
	})
}

type topicsTool struct {
	names bool
}

// TopicRow is a topic in the output of topics.
type TopicRow struct {
	Topic      string   `json:"topic"`
	Channels   []string `json:"channels"`
	Backlog    int64    `json:"backlog"`     // messages that the slowest channel has yet to deliver
	Waiting    int64    `json:"waiting"`     // in the topic and all its channels together
	TopicDepth int64    `json:"topic_depth"` // in the topic itself, which /stats calls its depth
	counters
	Safety admin.Safety `json:"safety"` // without a durability if nodes were named, or the lookups are stock nsqlookupds
}

// run lists the topics that match the patterns. For --names, a lookup is enough unless the user has named single nodes.
func (t *topicsTool) run(ctx context.Context, c *cluster.Cluster, patterns []string, std cli.Stdio) (err error) {
	for _, p := range patterns {
		if _, err := path.Match(p, ""); err != nil {
			return cli.WrongUsage("pattern %s: %v", p, err)
		}
	}
	if t.names && len(c.Named) == 0 {
		known, err := c.Topics(ctx)
		if err != nil {
			return err
		}
		return t.printNames(slices.DeleteFunc(known, func(name string) bool { return !matches(name, patterns) }), std)
	}
	list, err := c.List(ctx, nil, std)
	if err != nil {
		return err
	}
	list.Topics = slices.DeleteFunc(list.Topics, func(r admin.TopicRow) bool { return !matches(r.Name, patterns) })
	if t.names {
		all := cli.Map(list.Topics, func(r admin.TopicRow) string { return r.Name })
		return cmp.Or(t.printNames(all, std), c.Uncovered(ctx, list.Coverage, std))
	}
	channels, err := channelRows(ctx, c, list, isOnNoNode) // only lookups know the channels of such topics
	if err != nil {
		return err
	}
	rows := topicRows(list.Topics, channels)
	table := topicTable(rows, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"topics": rows}, "no topics"), c.Uncovered(ctx, list.Coverage, std))
}

func (t *topicsTool) printNames(all []string, std cli.Stdio) error {
	return std.Show(map[string]any{"topics": append([]string{}, all...)}, func(std cli.Stdio) { cli.PrintLines(std.Out, "", all) })
}

func topicRows(topics []admin.TopicRow, all []channelRow) []TopicRow {
	channels := map[string][]string{}
	for _, c := range all {
		channels[c.Topic] = append(channels[c.Topic], c.Channel)
	}
	return cli.Map(topics, func(t admin.TopicRow) TopicRow {
		r := TopicRow{
			Topic: t.Name, Channels: append([]string{}, channels[t.Name]...), Backlog: t.Backlog, Waiting: t.Waiting, TopicDepth: t.TopicDepth,
			counters: topicCounters(&t), Safety: t.Safety,
		}
		r.InFlight, r.Deferred, r.Clients, r.Requeued, r.TimedOut = t.InFlight, t.Deferred, t.Clients, t.Requeues, t.Timeouts
		return r
	})
}

func topicTable(rows []TopicRow, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"TOPIC", " CHANNELS", " BACKLOG", " IN FLIGHT", " DEFERRED", " MESSAGES", " BYTES", " CONSUMERS", " NODES",
		" OLDEST", "DURABILITY", "REPLICAS", "RETAINS", "STATE"}}
	for _, r := range rows {
		t.Add(r.Topic, len(r.Channels), r.Backlog, r.InFlight, r.Deferred, r.Messages, cli.ByteSize(r.Bytes), r.Clients, r.Nodes,
			ageCell(r.OldestMs), r.Safety.Label(), replicasCell(r.Safety, p), r.Safety.Retention(), r.state(p))
	}
	return t
}

// matches reports whether name matches any of the patterns, or there are none.
func matches(name string, patterns []string) bool {
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(p string) bool { ok, _ := path.Match(p, name); return ok })
}
