package tools

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
)

const topicsManual = `nsqmesh topics lists topics, with their numbers added up over all nodes,
their durability, copies and retention.

usage: nsqmesh topics [options] [PATTERN...]

    nsqmesh topics
        all topics; the backlog is the number of messages that the slowest
        channel has yet to deliver

    nsqmesh topics 'orders*' --output=json
        those whose names match, as JSON

    nsqmesh topics --names
        only the names, for scripts; works even if other nodes are down

It fails (exit status 1) if a node is dead or does not answer, and names it.
nsqmesh topic info TOPIC shows one topic in full.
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
	Safety admin.Safety `json:"safety"` // without a durability if nodes were named, or the lookups are stock nsqlookupds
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
		return cmp.Or(t.printNames(all, std), incomplete(std, failed))
	}
	if len(c.Named) == 0 {
		addSafety(ctx, c, rows, nodes)
	}
	table := topicTable(rows, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"topics": rows}, "no topics"), incomplete(std, failed))
}

// addSafety says how safe each topic is, if the mesh tells. The numbers are of use without it.
func addSafety(ctx context.Context, c *cluster.Cluster, rows []TopicRow, nodes []nodeStats) {
	adm, err := c.Admin(ctx, admin.Thresholds{})
	if err != nil {
		return
	}
	defer adm.Close()
	safeties, err := adm.Safeties(ctx)
	if err != nil {
		return
	}
	on, lessSafe := map[string][]string{}, map[string]int64{}
	for _, n := range nodes {
		for i := range n.Topics {
			t := &n.Topics[i]
			on[t.Name], lessSafe[t.Name] = append(on[t.Name], n.address), lessSafe[t.Name]+t.LessSafe
		}
	}
	for i := range rows {
		r := &rows[i]
		r.Safety = safeties.Of(r.Topic, on[r.Topic])
		r.Safety.LessSafe = lessSafe[r.Topic]
	}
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
		r.OldestMs = max(r.OldestMs, sum.OldestMs)
		r.Backlog = max(r.Backlog, r.Depth+sum.Depth)
	}
	return rows
}

func topicTable(rows []TopicRow, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"TOPIC", " CHANNELS", " BACKLOG", " IN FLIGHT", " DEFERRED", " MESSAGES", " BYTES", " CLIENTS", " NODES",
		" OLDEST", "DURABILITY", "COPIES", "RETAINS", "STATE"}}
	for _, r := range rows {
		t.Add(r.Topic, len(r.Channels), r.Backlog, r.InFlight, r.Deferred, r.Messages, cli.ByteSize(r.Bytes), r.Clients, r.Nodes,
			ageCell(r.OldestMs), r.Safety.Label(), copiesCell(r.Safety, p), r.Safety.Retention(), r.state(p))
	}
	return t
}

// matches reports whether name matches any of the patterns, or there are none.
func matches(name string, patterns []string) bool {
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(p string) bool { ok, _ := path.Match(p, name); return ok })
}
