package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const riskManual = `nsqmesh node risk says what a node that is down means for messages: how many are
safe on other nodes, wait on its disk or were lost from its memory, which topics
the next failure stops, and what to do.

usage: nsqmesh node risk [options] [NODE]

    nsqmesh node risk
        the nodes that are down, and what a crash of each other one would cost

    nsqmesh node risk node-c
        one node by topic, also while it is up

A message counts once, however many channels wait for it. The numbers of a node
that is down are those that the other nodes remember, with their age. It fails
(exit status 1) if a node is down, if a topic refuses publishes for another
reason than its own limits, if a replicated topic has stopped or would with the
next failure, or if a node has a broken config file or link, or cannot read
some messages.
`

// Risk returns the command that says what is at risk.
func Risk() cli.Command {
	return cli.ToolCommand("node risk", "what a node that is down means, and what to do", riskManual, func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().Add(f).With(showRisk)
	})
}

func showRisk(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	r := new(admin.Risk)
	if err := c.View(ctx, "/risk", nil, r); err != nil {
		return err
	}
	cluster.NoteLimited(r.Coverage, std)
	cli.PrintLines(std.Err, "note: ", r.Uncounted.Except(api.StoreUnreadable, api.StoreClosed).Warnings()) // those are among its problems
	if len(words) == 1 {
		name, err := listedName(ctx, c, words[0])
		if err != nil {
			return err
		}
		r.Nodes = slices.DeleteFunc(r.Nodes, func(n admin.NodeRisk) bool { return n.Node != name })
	}
	return cmp.Or(std.Show(r, func(std cli.Stdio) { printRisk(std, r, len(words) == 1) }), riskError(r))
}

// listedName takes a node's name, id or address, and returns the name that the admin API uses for it.
func listedName(ctx context.Context, c *cluster.Cluster, word string) (string, error) {
	node, err := findNode(ctx, c, word)
	if err != nil {
		return "", err
	}
	var all admin.NodeList
	if err := c.View(ctx, "/nodes", nil, &all); err != nil {
		return "", err
	}
	// A node outside the mesh has no id, and is matched by its address.
	i := slices.IndexFunc(all.Nodes, func(n admin.NodeRow) bool { return n.ID == node.ID && (n.ID != "" || n.Address == node.HTTP) })
	if i < 0 {
		return "", cli.NotFound("no node %s in the mesh", word)
	}
	return all.Nodes[i].Name, nil
}

func printRisk(std cli.Stdio, r *admin.Risk, byTopic bool) {
	p := cli.NewPaint(std.Out, std.Environ)
	up := &cli.Table{Head: []string{"IF IT CRASHES", " REPLICATED", " WAIT ON ITS DISK", " LOST FROM MEMORY"}}
	for _, n := range r.Nodes {
		switch {
		case n.Down:
			fmt.Fprintf(std.Out, "%s\n%s.\n\n", p.Bad(n.Node+" "+n.Why+"."), capitalize(n.Summary()))
		case byTopic:
			fmt.Fprintf(std.Out, "%s is up, with %s. A crash would lose those in memory.\n\n", n.Node, cli.Plural(n.Total(), "message"))
		default:
			up.Add(n.Node, n.Replicated, n.OnDisk, n.InMemory)
			continue
		}
		if len(n.Topics) > 0 {
			topics := &cli.Table{Head: []string{"TOPIC", " REPLICATED", " ON ITS DISK", " IN MEMORY"}}
			for _, t := range n.Topics {
				topics.Add(t.Topic, t.Replicated, t.OnDisk, t.InMemory)
			}
			topics.Print(std.Out, p)
			fmt.Fprintln(std.Out)
		}
	}
	if !byTopic {
		up.Print(std.Out, p)
		fmt.Fprintln(std.Out)
	}
	for _, w := range r.Warnings() {
		fmt.Fprintln(std.Out, p.Warn(capitalize(w)+"."))
	}
	if len(r.Advice) == 0 {
		fmt.Fprintln(std.Out, p.Good("All nodes answer, and no single failure stops a replicated topic."))
		return
	}
	fmt.Fprintln(std.Out, p.Title("What to do:"))
	for i, step := range r.Advice {
		fmt.Fprintf(std.Out, "%d. %s\n", i+1, step)
	}
}

// capitalize makes the first letter upper case. The text must begin with an ASCII character.
func capitalize(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// riskError returns the findings that make "node risk" fail, or nil. It ignores a sidecar that went down without
// messages.
func riskError(r *admin.Risk) error {
	var reasons []string
	for _, n := range r.Down() {
		if !n.IdleSidecar {
			reasons = append(reasons, n.Node+" is down")
		}
	}
	if len(r.Homeless) > 0 {
		reasons = append(reasons, "the home of some topics is down")
	}
	if slices.ContainsFunc(r.Refusing, admin.Alert.FailsPublishers) {
		reasons = append(reasons, "topics refuse publishes")
	}
	if len(r.Stopped) > 0 {
		reasons = append(reasons, "replicated topics have no quorum")
	} else if len(r.AtRisk) > 0 {
		reasons = append(reasons, "replicated topics are at risk")
	}
	for _, a := range r.Problems {
		if a.Grave {
			reasons = append(reasons, a.String())
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return errors.New(strings.Join(reasons, "; "))
}
