package commands

import (
	"cmp"
	"context"
	"net/url"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

const nodeInfoManual = `nsqmesh node info shows one node, and its part of each topic.

usage: nsqmesh node info [options] NODE

    nsqmesh node info node-c

    nsqmesh node info node-c -o json | jq .client_rows
        its connections

It fails (exit status 1) if the node does not answer.
`

// NodeInfo returns the command that shows one node.
func NodeInfo() cli.Command {
	return cli.ToolCommand("node info", "show one node", nodeInfoManual, func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().Add(f).With(showNode)
	})
}

func showNode(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	var node admin.NodeDetail
	err := c.View(ctx, "/nodes/"+url.PathEscape(words[0]), nil, &node)
	if cluster.IsNotFound(err) {
		return cli.NotFound("no node %s in the mesh (nsqmesh node list names them)", words[0])
	}
	if err != nil {
		return err
	}
	cluster.NoteLimited(node.Coverage, std)
	err = std.Show(&node, func(std cli.Stdio) { printNode(&node, std) })
	if !node.Answers {
		return cmp.Or(err, cli.Incomplete("node %s: %s (nsqmesh node risk says what that means)", node.Name, node.Why))
	}
	return err
}

func printNode(node *admin.NodeDetail, std cli.Stdio) {
	if !node.Answers {
		return
	}
	p := cli.NewPaint(std.Out, std.Environ)
	nodeTable(nodeRows([]admin.NodeRow{node.NodeRow}), nil, p).Print(std.Out, p)
	topics := &cli.Table{Head: []string{"TOPIC", " CHANNELS", " DEPTH", " IN FLIGHT", " DEFERRED", " CONSUMERS"}}
	for _, t := range node.TopicRows {
		topics.Add(t.Name, t.Channels, t.Depth, t.InFlight, t.Deferred, t.Clients)
	}
	topics.PrintSection(std.Out, p, "")
}
