package tools

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
)

const topicsManual = `nsqmesh topics lists topics, with their numbers added up over all nodes.

usage: nsqmesh topics [options] [PATTERN...]

    nsqmesh topics
        all topics; the backlog is the number of messages that the slowest
        channel has yet to deliver

    nsqmesh topics 'orders*' --output=json
        those whose names match, as JSON

    nsqmesh topics --names
        only the names, for scripts; works even if other nodes are down
`

func Topics() cli.Command {
	return cli.ToolCommand("topics", "list topics and their backlogs", topicsManual, func(f *cli.Flags) cli.Run {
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
	Topic    string   `json:"topic"`
	Channels []string `json:"channels"`
	Backlog  int64    `json:"backlog"` // messages that the slowest channel has yet to deliver
	counters
}

func (t *topicsTool) run(ctx context.Context, c *cluster.Cluster, patterns []string, std cli.Stdio) (err error) {
	for _, p := range patterns {
		if _, err := path.Match(p, ""); err != nil {
			return cli.WrongUsage("pattern %s: %v", p, err)
		}
	}
	var known []string
	if len(c.Named) == 0 {
		if known, err = c.Topics(ctx); err != nil {
			return err
		}
	}
	if t.names && len(c.Named) == 0 {
		return t.printNames(slices.DeleteFunc(known, func(name string) bool { return !matches(name, patterns) }), std)
	}
	nodes, failed, err := fetchStats(ctx, c, nil)
	if err != nil {
		return err
	}
	rows := topicRows(known, sumByKey(nodes))
	rows = slices.DeleteFunc(rows, func(r TopicRow) bool { return !matches(r.Topic, patterns) })
	if t.names {
		var all []string
		for _, r := range rows {
			all = append(all, r.Topic)
		}
		return cmp.Or(t.printNames(all, std), incompleteError(failed))
	}
	table := topicTable(rows, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"topics": rows}, "no topics"), incompleteError(failed))
}

func (t *topicsTool) printNames(all []string, std cli.Stdio) error {
	return std.Show(map[string]any{"topics": append([]string{}, all...)}, func(std cli.Stdio) {
		for _, name := range all {
			fmt.Fprintln(std.Out, name)
		}
	})
}

// topicRows returns the topics of lookups and of nodes.
func topicRows(known []string, sums map[channelKey]counters) []TopicRow {
	rows := []TopicRow{}          // never null in JSON
	for _, topic := range known { // which may be on no node
		if key := (channelKey{topic, ""}); sums[key].Nodes == 0 {
			sums[key] = counters{}
		}
	}
	for _, key := range sortedChannelKeys(sums) { // a topic before its channels
		sum := sums[key]
		if key.channel == "" {
			rows = append(rows, TopicRow{Topic: key.topic, Channels: []string{}, Backlog: sum.Depth, counters: sum})
			continue
		}
		r := &rows[len(rows)-1]
		r.Channels = append(r.Channels, key.channel)
		r.InFlight += sum.InFlight
		r.Deferred += sum.Deferred
		r.Clients += sum.Clients
		r.Backlog = max(r.Backlog, r.Depth+sum.Depth)
	}
	return rows
}

func topicTable(rows []TopicRow, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"TOPIC", " CHANNELS", " BACKLOG", " IN FLIGHT", " DEFERRED", " MESSAGES", " BYTES", " CLIENTS", " NODES", "STATE"}}
	for _, r := range rows {
		t.Add(r.Topic, len(r.Channels), r.Backlog, r.InFlight, r.Deferred, r.Messages, cli.ByteSize(r.Bytes), r.Clients, r.Nodes, r.state(p))
	}
	return t
}

// matches reports whether name matches any of the patterns, or there are none.
func matches(name string, patterns []string) bool {
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(p string) bool { ok, _ := path.Match(p, name); return ok })
}

// incompleteError returns an error if nodes did not answer, because their numbers are missing.
func incompleteError(failed []error) error {
	switch len(failed) {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("the numbers are incomplete: %w", failed[0])
	}
	return fmt.Errorf("the numbers are incomplete: %d nodes do not answer, one of them: %w", len(failed), failed[0])
}
