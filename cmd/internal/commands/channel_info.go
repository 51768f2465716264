package commands

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const channelInfoManual = `nsqmesh channel info shows one channel: what waits and why, its consumers, its
policy and its latest errors. The errors need the right to consume the channel.

usage: nsqmesh channel info [options] TOPIC CHANNEL

    nsqmesh channel info orders/billing

    nsqmesh channel info orders/billing --traces
        also the latest example of each trace that its workers have sent

    nsqmesh channel info orders/billing -o json | jq .on_nodes
        its part on each node
`

// ChannelInfo returns the command that shows one channel.
func ChannelInfo() cli.Command {
	return cli.ToolCommand("channel info", "show one channel", channelInfoManual, func(f *cli.Flags) cli.Run {
		t := &channelInfoTool{queues: queuearg.New(f)}
		f.Add(&t.withTraces, "traces", "also show the whole traces of its errors, the newest first")
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

type channelInfoTool struct {
	queues     *queuearg.Names
	withTraces bool
}

// channelInfo is the output of channel info.
type channelInfo struct {
	*admin.ChannelDetail

	// Traces and TracesMissing are those of an admin.TraceList, and absent without --traces.
	Traces        []api.Trace      `json:"traces,omitzero"`
	TracesMissing []api.Unsearched `json:"traces_missing,omitempty"`
}

func (t *channelInfoTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	topic, channel, err := t.queues.Read(words).OneValid()
	if err != nil || channel == "" {
		return cmp.Or(err, cli.WrongUsage("which channel? nsqmesh channel info TOPIC/CHANNEL"))
	}
	var detail admin.ChannelDetail
	err = c.View(ctx, channelPath(topic, channel), nil, &detail)
	if cluster.IsNotFound(err) {
		return cmp.Or(c.CheckQueue(ctx, topic, channel), err)
	}
	if err != nil {
		return err
	}
	var traces admin.TraceList
	if t.withTraces {
		if traces, err = fetchTraces(ctx, c, topic, channel); err != nil {
			return err
		}
	}
	err = std.Show(channelInfo{&detail, traces.Traces, traces.Missing}, func(std cli.Stdio) {
		printChannel(&detail, std)
		if t.withTraces {
			printChannelTraces(traces.Traces, std)
		}
	})
	noteMissingTraces(traces.Missing, std)
	return cmp.Or(err, c.Uncovered(ctx, detail.Coverage, std))
}

func printChannel(d *admin.ChannelDetail, std cli.Stdio) {
	info := topicInfo{
		TopicDetail: &admin.TopicDetail{ChannelRows: []admin.ChannelRow{d.ChannelRow}, Policy: d.Policy},
		Consumers:   d.ClientRows,
		LongestKeys: map[string][]admin.Key{d.Name: d.LongestKeys},
	}
	p := cli.NewPaint(std.Out, std.Environ)
	fmt.Fprintln(std.Out, p.Title("channel "+d.Topic+"/"+d.Name))
	fmt.Fprintf(std.Out, "  %s requeued, %s timed out, %s postponed\n", cli.Grouped(d.Requeues), cli.Grouped(d.Timeouts), cli.Grouped(d.Postponed))
	if d.ClearsInMs > 0 {
		fmt.Fprintf(std.Out, "  the backlog clears in about %s\n", admin.FormatDuration(time.Duration(d.ClearsInMs)*time.Millisecond))
	}
	if d.Replaced+d.Cancelled > 0 {
		fmt.Fprintf(std.Out, "  %s replaced, %s cancelled\n", cli.Plural(d.Replaced, "message"), cli.Grouped(d.Cancelled))
	}
	info.printTables(std, p, "no setting for channels applies (nsqmesh topic info "+d.Topic+" shows those of the topic)")
	errorTable(d.Errors).PrintSection(std.Out, p, "")
}

func errorTable(latest []api.Failure) *cli.Table {
	table := &cli.Table{Head: []string{" AGO", " TIMES", "WORKER", "MESSAGE", " ATTEMPT", "REASON", "LATEST ERRORS"}}
	for _, f := range latest {
		workers := f.Worker + admin.DescribeOtherWorkers(f)
		table.Add(cli.Brief(time.Duration(f.AgoMs)*time.Millisecond), f.Count, workers, f.ID, f.Attempt, f.Reason, f.Error)
	}
	return table
}
