package tools

import (
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
)

const messageManual = `nsqmesh message changes single messages of a channel, on whichever node.

usage: nsqmesh message drop TOPIC CHANNEL ID...       in any state
       nsqmesh message release TOPIC CHANNEL ID...    deliver them now
       nsqmesh message move TOPIC CHANNEL TO ID...    to the topic TO

    nsqmesh message drop orders/billing 18cb93d71ce69000

    nsqmesh message move orders/billing aside 18cb93d71ce69000

nsqmesh message list and nsqmesh channel lag show the ids.
` + reviewHelp

// Message returns the command that changes single messages.
func Message() cli.Command {
	return cli.ToolCommand("message", "change single messages", messageManual, func(f *cli.Flags) cli.Run {
		t := messageTool{queuearg.New(f), cli.NewReview(f)}
		return cluster.NewFlags().WithTimeout(actionTimeout).Add(f).With(t.take)
	})
}

type messageTool struct {
	queues *queuearg.Names
	review *cli.Review
}
