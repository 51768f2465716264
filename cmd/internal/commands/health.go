package commands

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

const healthManual = `nsqmesh node health checks whether a node is ready for messages. It exits with
status 0 if so; otherwise it prints the reasons and exits with 1. Use it in
containers without curl, and in scripts that wait for a node.

It checks the node on this host, unless --address, --context or a single address
in $NSQMESH_ADDRESS names another. $NSQMESH_LOOKUPD and the current context
never lead it to another host.

usage: nsqmesh node health [options]

    nsqmesh node health
        the node on this host

    nsqmesh node health --address=10.0.0.7:4151 --wait=1m
        wait until it is ready, and fail if that takes longer

    nsqmesh node health --live
        check only that the node responds
`

// Health returns the command for the health checks of containers.
func Health() cli.Command {
	return cli.ToolCommand("node health", "whether a node is ready for messages", healthManual, func(f *cli.Flags) cli.Run {
		t := &healthTool{flags: f, node: cluster.AddNode(f)}
		f.Add(&t.live, "live", "check only that the node responds")
		f.Add(&t.wait, "wait", "wait up to this `duration` for the check to pass")
		f.Add(&t.daemons, "or-daemon", "without a node, pass if an nsqlookupd or nsqadmin listens at this `host:port`; repeat for more")
		return t.run
	})
}

type healthTool struct {
	flags *cli.Flags
	node  *cluster.NodeFlags
	live  bool
	wait  time.Duration

	daemons []string // an image has one health check, whichever daemon it runs
}

// run asks one node whether it is ready or, with --live, alive, and retries for --wait. If no node listens, a daemon at
// an address of --or-daemon passes instead.
func (t *healthTool) run(ctx context.Context, _ []string, std cli.Stdio) error {
	t.node.ChooseExactly(t.flags, std)
	if host, _, err := net.SplitHostPort(t.node.Address); err == nil && net.ParseIP(host).IsLoopback() {
		t.node.SkipVerify = true // certificates name the host as others see it
	}
	t.node.Token = cli.Token{} // health checks need none, and must not depend on one
	client, err := t.node.Client(std)
	if err != nil {
		return err
	}
	path := "/health/ready"
	if t.live {
		path = "/health/live"
	}
	var answer api.Health
	interrupted := cluster.Await(ctx, t.wait, func() bool {
		err = t.node.Get(ctx, client, path, &answer)
		if syserr.Refused(err) && slices.ContainsFunc(t.daemons, listens) {
			answer.Status, err = "ready", nil
		}
		return err == nil
	})
	if err = cmp.Or(interrupted, err); err != nil {
		return err
	}
	return std.Show(answer, func(std cli.Stdio) { fmt.Fprintln(std.Out, answer.Status) })
}

func listens(address string) bool {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	return err == nil && conn.Close() == nil
}
