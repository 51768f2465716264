package commands

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const meshManual = `nsqmesh mesh shows the members of a mesh and whether their registries agree.

usage: nsqmesh mesh info [options]
       nsqmesh mesh forget NODE
       nsqmesh mesh leave --data-path=DIR

    nsqmesh mesh info
        as the node on this host sees it

    nsqmesh mesh info --check --expect=3 --wait=30s
        wait until three members are alive and agree, and all replicas
        are in step; fail if that takes longer: for scripts. Give the
        number of your permanent nodes: a lower one excuses dead nodes

    nsqmesh mesh info --check --strict --expect=3 --wait=1h
        also wait until every replicated message survives the loss of any
        one node: run this before you destroy a disk or a machine

    nsqmesh mesh info -o json
        everything that the node knows about its mesh

    nsqmesh mesh forget node-c
        remove node-c, which is permanently gone, so that other nodes stop
        trying to reach it; NODE is a name, an id or a gossip address

    nsqmesh mesh leave --data-path=/var/lib/nsqmesh
        make a stopped node forget its mesh, so that it can join another one
`

// Mesh returns the command, with the function that makes a stopped node forget its mesh.
func Mesh(leave func(dataPath string) error) cli.Command {
	return cli.ToolCommand("mesh", "show the members of the mesh and their status", meshManual, func(f *cli.Flags) cli.Run {
		t := &meshTool{leave: leave, review: cli.NewReview(f)}
		f.Add(&t.dataPath, "data-path", "with leave, the data `directory` of the stopped node")
		f.Add(&t.check, "check", "fail (exit status 1) unless all members except sidecars and stopped nodes are alive and answer, all that run reach each other and agree, also on the time, no config file fails to reload, no topic refuses publishes except at its own limits, and all replicas are in step")
		f.Add(&t.strict, "strict", "like --check, but also fail if a permanent node was stopped with messages, replicas or a vote, if something cannot be checked, as without a viewer's token, if a backlog is less safe than its policy, or if a node's policy gives a topic fewer replicas")
		f.Add(&t.expect, "expect", "with --check, also fail unless this `number` of members are alive. Give the number of permanent nodes, because a lower one excuses dead nodes. Sidecars count too, but never make up for an absent permanent node")
		f.Add(&t.wait, "wait", "with --check, wait up to this `duration` for that")
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

type meshTool struct {
	leave    func(dataPath string) error
	review   *cli.Review
	dataPath string
	check    bool
	strict   bool
	expect   int
	wait     time.Duration
}

// run performs "leave" or "forget", or prints the members. With --check it polls until the mesh is healthy or --wait is
// over.
func (t *meshTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) (err error) {
	switch words[0] {
	case "leave":
		leave := Repair{Kind: admin.LeaveMesh, DataPath: t.dataPath, Question: "Leave the mesh?"}
		return leave.Run(ctx, t.review, std, func() error {
			return cli.Done(std, t.leave(t.dataPath), "start this node with a seed of its new mesh")
		})
	case "forget":
		return t.forget(ctx, c, words[1], std)
	}
	var report *cluster.Report
	var skipped []string
	var unhealthy error
	checks := t.check || t.strict
	interrupted := cluster.Await(ctx, t.wait, func() bool {
		report, err = c.Mesh(ctx)
		switch {
		case err != nil:
		case t.strict:
			unhealthy = checkMeshStrictly(ctx, c, report, t.expect)
		case t.check:
			skipped, unhealthy = checkMesh(ctx, c, report, t.expect)
		}
		return !checks || (err == nil && unhealthy == nil)
	})
	if cluster.IsNotFound(err) {
		return fmt.Errorf("%w (a stock nsqlookupd has no mesh: give the --address of an nsqmesh node, or use nsqmesh node list)", err)
	}
	if err = cmp.Or(interrupted, err); err != nil {
		return err
	}
	cli.PrintLines(std.Err, "note: not checked: ", skipped)
	return cmp.Or(std.Show(report.Raw, func(std cli.Stdio) { report.Print(std, c.Releases(ctx, report.Members)) }), unhealthy)
}

// checkMesh returns an error unless it is safe to restart a node. Scripts run it with few rights, or none, so it skips
// what the user may not read. Any other failure to look fails it.
func checkMesh(ctx context.Context, c *cluster.Cluster, report *cluster.Report, expect int) (skipped []string, err error) {
	if err := report.Check(expect); err != nil {
		return nil, err
	}
	var o admin.Overview
	switch err := c.View(ctx, "/overview", nil, &o); {
	case cluster.IsForbidden(err):
		return []string{"replicated journals, topics and nodes: " + err.Error()}, nil
	case err != nil:
		return nil, fmt.Errorf("the mesh cannot be checked: %w", err)
	}
	return o.Check()
}

// checkMeshStrictly returns an error unless it has seen that it is safe to destroy a node's disk.
func checkMeshStrictly(ctx context.Context, c *cluster.Cluster, report *cluster.Report, expect int) error {
	if err := report.CheckStrictly(expect); err != nil {
		return err
	}
	var o admin.Overview
	if err := c.View(ctx, "/overview", nil, &o); err != nil {
		return fmt.Errorf("the mesh cannot be checked: %w", err)
	}
	return o.CheckStrictly()
}

// forget makes the mesh forget a member.
func (t *meshTool) forget(ctx context.Context, c *cluster.Cluster, node string, std cli.Stdio) error {
	approved, err := t.review.Approve(ctx, std, "Forget "+node+"?", func() (api.Plan, error) {
		m, err := findNode(ctx, c, node)
		if err != nil {
			return api.Plan{}, err
		}
		plan, err := planOf(ctx, c, admin.Action{Kind: admin.ForgetNode, Nodes: []string{m.ID}})()
		// A member that the preview does not know has left without messages, so nothing is lost.
		isMember := m.ID != ""
		if code, _ := cluster.Refused(err); code == "INVALID_NODE" && isMember {
			err = nil
		}
		return plan, err
	})
	if !approved {
		return err
	}
	err = c.DoHere(ctx, admin.Action{Kind: admin.ForgetNode, Nodes: []string{node}}, nil)
	switch {
	case cluster.IsNotFound(err):
		return cli.NotFound("the mesh has no member %s", node)
	case err != nil:
		return fmt.Errorf("forget %s: %w", node, err)
	}
	return std.Show(map[string]string{"forgotten": node}, func(std cli.Stdio) { fmt.Fprintln(std.Out, node, "is forgotten") })
}
