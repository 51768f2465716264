package commands

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
)

const consumersManual = `nsqmesh consumer list lists the connections that consume, on all nodes.

usage: nsqmesh consumer list [options] [TOPIC] [CHANNEL]

    nsqmesh consumer list orders/billing
        who consumes this channel, and how many messages each one holds

    nsqmesh consumer list -o json |
        jq '.consumers[] | select(.ready_count == 0)'
        those that take no messages

READY is how many messages a connection may hold at once. With 0 it backs off
after errors, or hangs. WITHHELD says why the node sends it fewer than that.

OLDEST JOB is for how long it has had its oldest message, and USUAL TIME how
long it has lately taken for one. If the first is far above the second, the
worker is probably stuck. Both include the wait of prefetched messages. WORKER
is the name that errors and nsqmesh message find use.

TLS says whether the connection is encrypted. Those with "no" would be locked
out by --tls-required.
`

// Consumers returns the command that lists consumers.
func Consumers() cli.Command {
	return cli.ToolCommand("consumer list", "list the consumers of all channels, or of one", consumersManual, func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().Add(f).With(consumersTool{queuearg.New(f)}.run)
	})
}

type consumersTool struct{ queues *queuearg.Names }

func (t consumersTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	topic, channel, err := t.queues.Read(words).OneValid()
	if err == nil && topic != "" {
		err = c.CheckQueue(ctx, topic, channel)
	}
	if err != nil {
		return err
	}
	list, err := c.List(ctx, admin.Params("with", "consumers", "topic", topic), std)
	if err != nil {
		return err
	}
	rows := slices.DeleteFunc(append([]admin.ClientRow{}, list.Consumers...), func(r admin.ClientRow) bool {
		return channel != "" && r.Channel != channel
	})
	table := &cli.Table{Head: []string{
		"TOPIC", "CHANNEL", "NODE", "HOST", "ADDRESS", " IN FLIGHT", " READY", " FINISHED", " REQUEUED", " CONNECTED",
		"USER AGENT", "WITHHELD", " OLDEST JOB", " USUAL TIME", "WORKER", "TLS",
	}}
	for _, r := range rows {
		table.Add(r.Topic, r.Channel, r.Node, admin.OneLine(r.Hostname), r.RemoteAddress, r.InFlight, r.ReadyCount, r.FinishCount, r.RequeueCount,
			r.Connected.Round(time.Second), admin.OneLine(r.UserAgent), admin.OneLine(r.Withheld),
			jobTimeCell(r.OldestJobMs), jobTimeCell(r.UsualJobMs), admin.OneLine(r.Name()), map[bool]string{true: "yes", false: "no"}[r.TLS])
	}
	err = table.Show(std, map[string]any{"consumers": rows, "missing": list.Missing}, "no consumers")
	return cmp.Or(err, c.Uncovered(ctx, list.Coverage, std))
}

// jobTimeCell formats a time in milliseconds; 0 is none.
func jobTimeCell(ms int64) string {
	if ms <= 0 {
		return "-"
	}
	return cli.Brief(time.Duration(ms) * time.Millisecond)
}
