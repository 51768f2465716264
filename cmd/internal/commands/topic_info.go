package commands

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// topicInfo is the output of topic info: the topic as the admin API has it, and its consumers.
type topicInfo struct {
	*admin.TopicDetail
	Consumers   []admin.ClientRow      `json:"consumers"`
	LongestKeys map[string][]admin.Key `json:"longest_keys,omitempty"` // by channel
}

// shownConsumers keeps topic info on one screen.
const shownConsumers = 10

func showTopic(ctx context.Context, c *cluster.Cluster, name string, std cli.Stdio) error {
	list, err := c.List(ctx, url.Values{"topic": {name}, "with": {"details", "consumers", "keys"}}, std)
	if err != nil {
		return err
	}
	if len(list.Details) == 0 {
		known, _ := c.Topics(ctx)
		if near, found := cli.Nearest(name, known); found {
			return cli.NotFound("there is no topic %s (did you mean %s?)", name, near)
		}
		return cli.NotFound("there is no topic %s", name)
	}
	info := topicInfo{TopicDetail: list.Details[0], Consumers: append([]admin.ClientRow{}, list.Consumers...), LongestKeys: map[string][]admin.Key{}}
	for _, row := range info.ChannelRows {
		if keys := list.Keys[name+"/"+row.Name]; len(keys) > 0 {
			info.LongestKeys[row.Name] = keys
		}
	}
	return cmp.Or(std.Show(info, info.print), c.Uncovered(ctx, list.Coverage, std))
}

func (t topicInfo) print(std cli.Stdio) {
	p := cli.NewPaint(std.Out, std.Environ)
	fmt.Fprintln(std.Out, p.Title("topic "+t.Name))
	t.printFacts(std, p)
	t.scheduleTable().PrintSection(std.Out, p, "")
	t.printTables(std, p, "no policy applies")
}

func (t topicInfo) printTables(std cli.Stdio, p cli.Paint, noPolicy string) {
	t.channelTable(p).PrintSection(std.Out, p, "no channels: messages wait in the topic for the first one")
	t.keyTable().PrintSection(std.Out, p, "")
	t.consumerTable().PrintSection(std.Out, p, "no consumers")
	if left := len(t.Consumers) - shownConsumers; left > 0 {
		fmt.Fprintf(std.Out, "... and %d more (-o json has all)\n", left)
	}
	t.policyTable().PrintSection(std.Out, p, noPolicy)
}

func (t topicInfo) printFacts(std cli.Stdio, p cli.Paint) {
	add := func(label, format string, args ...any) {
		fmt.Fprintf(std.Out, "  %-12s %s\n", label, fmt.Sprintf(format, args...))
	}
	s := t.Safety
	if s.Durability == "" {
		add("durability", "not known: no node has told its policies")
	} else {
		add("durability", "%s: messages survive %s", s.Durability, s.Survives())
	}
	if s.Home == nil {
		add("replicas", "%s", cmp.Or(replicasCell(s, p), "1, on the node that took the message"))
	} else {
		add("replicas", "%s", cmp.Or(replicasCell(s, p), "1, on its home"))
		add("home", "%v", s.Home)
		if s.Home.Handover != "" {
			add("handover", "%s", s.Home.Handover)
		}
	}
	if t.Schedule != nil && !t.Schedule.NextTick.IsZero() {
		next := t.Schedule.NextTick
		add("next tick", "%s, in %s", next.Format(time.RFC3339), admin.FormatDuration(max(time.Until(next), time.Second)))
	}
	if t.Schedule != nil && !t.Schedule.LastTick.IsZero() {
		last := t.Schedule.LastTick
		add("last tick", "%s, %s ago", last.Format(time.RFC3339), admin.FormatDuration(max(time.Since(last), time.Second)))
	}
	add("retention", "%s", cmp.Or(s.Retention(), "none"))
	if d := t.Disk; d != nil && d.RetainedMessages > 0 {
		add("retained", "%s", cli.Plural(d.RetainedMessages, "message")+oldest(admin.AgeMs(d.OldestRetained)))
	}
	add("depth", "%s", cli.Plural(t.Depth, "message")+oldest(t.OldestMs))
	if len(t.ChannelRows) > 1 {
		add("backlog", "%s for the slowest channel", cli.Plural(t.Backlog, "message"))
	}
	if d := t.Disk; d != nil {
		add("disk", "%s: %s waiting, %s retained, %s of replicas", cli.ByteSize(d.Bytes()), cli.ByteSize(d.Waiting), cli.ByteSize(d.Retained), cli.ByteSize(d.Copies))
		if len(t.DiskWithout) > 0 {
			add("", "without the bytes and retained messages on %s", admin.JoinNames(t.DiskWithout))
		}
	}
	if !math.IsNaN(float64(t.Rates.In)) {
		add("traffic", "%s/s in, %s/s out", t.Rates.In.Text(), t.Rates.Out.Text())
	}
	if lost := t.LostForGood(); lost+t.Lost.DeadLettered > 0 {
		add("unfinished", "%s lost, %s dead-lettered", cli.Grouped(lost), cli.Grouped(t.Lost.DeadLettered))
	}
	replaces := t.Sets(policy.ReplaceSetting)
	if t.Sets(policy.UniqueSetting) {
		add("jobs", "%s in memory; %s left out by unique, %s cancelled, %s without an id",
			cli.Plural(t.JobIDs, "id"), cli.Grouped(t.Duplicates), cli.Grouped(t.Cancelled), cli.Grouped(t.WithoutID))
	} else if replaces || t.Replaced+t.Cancelled > 0 {
		add("jobs", "%s in memory; %s replaced, %s cancelled, %s without an id",
			cli.Plural(t.JobIDs, "id"), cli.Grouped(t.Replaced), cli.Grouped(t.Cancelled), cli.Grouped(t.WithoutID))
	}
	if !t.Sets(policy.UniqueSetting) && (t.Duplicates > 0 || (t.WithoutID > 0 && !replaces)) {
		add("duplicates", "%s left out, %s without an id", cli.Grouped(t.Duplicates), cli.Plural(t.WithoutID, "message"))
	}
	if t.OtherBodies > 0 {
		add("other bodies", "%s had the id of a different message", cli.Plural(t.OtherBodies, "duplicate"))
	}
	nodes := slices.Concat(t.Nodes, cli.Map(t.Away, func(node string) string { return p.Bad(node + " (down)") }))
	add("nodes", "%s", cmp.Or(strings.Join(nodes, ", "), "none yet"))
	warnings := s.Warnings()
	if t.Why != "" {
		warnings = append(warnings, t.Why)
	} else if t.Paused > 0 {
		warnings = append(warnings, "the topic is paused")
	}
	for _, w := range warnings {
		add("attention", "%s", p.Warn(w))
	}
}

// oldest returns a suffix such as ", the oldest from 5s ago", or "" if the age is unknown.
func oldest(ms int64) string {
	if ms <= 0 {
		return ""
	}
	return ", the oldest from " + ageCell(ms) + " ago"
}

// scheduleTable lists the entries of the schedule. The body comes last, because it may be long.
func (t topicInfo) scheduleTable() *cli.Table {
	table := &cli.Table{Head: []string{"SCHEDULE", "NEXT TICK", "LAST PUBLISHED", "BODY"}}
	for _, e := range t.ScheduleEntries {
		next, last := "off", "not known"
		if !e.Off {
			next = e.NextTick.Format(time.RFC3339)
		}
		if !e.LastTick.IsZero() {
			last = e.LastTick.Format(time.RFC3339)
		} else if t.Schedule.LastKnown {
			last = "none recorded"
		}
		table.Add(e.Times, next, last, e.Body)
	}
	return table
}

func (t topicInfo) channelTable(p cli.Paint) *cli.Table {
	table := &cli.Table{Head: []string{"CHANNEL", " DEPTH", " OLDEST", " IN FLIGHT", " DEFERRED", " CONSUMERS", "STATE"}}
	for _, c := range t.ChannelRows {
		state := cmp.Or(c.Why, c.HeldBack(), c.Withheld, c.WaitsForKeys())
		if state == "" && c.Paused > 0 {
			state = "paused"
		}
		table.Add(c.Name, c.Depth, ageCell(c.OldestMs), c.InFlight, c.Deferred, c.Clients, p.Warn(state))
	}
	for _, name := range t.KnownOnly {
		table.Add(name, 0, "", 0, 0, 0, "on no node yet")
	}
	return table
}

// keyTable lists the ordering keys behind which most messages wait, and what holds each of them up.
func (t topicInfo) keyTable() *cli.Table {
	table := &cli.Table{Head: []string{"LONGEST KEYS", "CHANNEL", " WAITING", "HELD BY", "MESSAGE"}}
	for _, c := range t.ChannelRows {
		for _, k := range t.LongestKeys[c.Name] {
			table.Add(k.Name(), c.Name, k.Waiting, k.Holder(), k.ID)
		}
	}
	return table
}

func (t topicInfo) consumerTable() *cli.Table {
	table := &cli.Table{Head: []string{
		"WORKER", "ADDRESS", "CHANNEL", "NODE", " READY", " IN FLIGHT", " FINISHED", " CONNECTED", " OLDEST JOB", " USUAL TIME",
	}}
	shown := slices.Clone(t.Consumers)
	if len(shown) > shownConsumers { // one that is stuck must not be left out
		slices.SortStableFunc(shown, func(a, b admin.ClientRow) int { return cmp.Compare(b.OldestJobMs, a.OldestJobMs) })
		shown = shown[:shownConsumers]
	}
	for _, c := range shown {
		table.Add(admin.OneLine(c.Name()), c.RemoteAddress, c.Channel, c.Node, c.ReadyCount, c.InFlight, c.FinishCount,
			ageCell(c.Connected.Milliseconds()), jobTimeCell(c.OldestJobMs), jobTimeCell(c.UsualJobMs))
	}
	return table
}

func (t topicInfo) policyTable() *cli.Table {
	table := &cli.Table{Head: []string{"SETTING", "VALUE", "POLICY", "SOURCE"}}
	for _, s := range t.Policy {
		source := s.Source
		if s.Inherited {
			source = inheritedSource
		}
		if len(s.Nodes) > 0 {
			source += ", on " + strings.Join(s.Nodes, ", ")
		}
		if s.Setting == policy.ScheduleSetting && len(t.ScheduleEntries) > 1 && len(s.Nodes) == 0 { // it would make the table very wide
			s.Value = "the " + strconv.Itoa(len(t.ScheduleEntries)) + " entries above"
		}
		table.Add(s.Setting, s.Value, s.Pattern, source)
	}
	return table
}

// ageCell formats an age in milliseconds; 0 is none.
func ageCell(ms int64) string {
	if ms <= 0 {
		return ""
	}
	return max(time.Duration(ms)*time.Millisecond, time.Second).Round(time.Second).String()
}

// replicasCell returns "2 of 3" in the colour of that state, or "" for a topic that is not replicated.
func replicasCell(s admin.Safety, p cli.Paint) string {
	paint := map[admin.CopyState]func(string) string{admin.Complete: p.Good, admin.Halted: p.Bad}[s.CopyState]
	if paint == nil {
		paint = p.Warn
	}
	return paint(s.CopiesText())
}
