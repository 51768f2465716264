package tools

import (
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
)

const messageManual = `nsqmesh message changes single messages of a channel, on whichever node.

usage: nsqmesh message drop TOPIC CHANNEL ID...       also deferred ones
       nsqmesh message move TOPIC CHANNEL TO ID...    to the topic TO

    nsqmesh message drop orders/billing 18cb93d71ce69000

    nsqmesh message move orders/billing aside 18cb93d71ce69000

nsqmesh message list and nsqmesh channel lag show the ids.
`

// Message returns the command that changes single messages.
func Message() cli.Command {
	return cli.ToolCommand("message", "change single messages", messageManual, func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().Add(f).With(takeMessages)
	})
}
