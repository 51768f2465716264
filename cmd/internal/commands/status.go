package commands

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const statusManual = `nsqmesh status shows the nodes, the totals and all that needs attention, each
with the next step. It is what the overview of the web UI shows.

usage: nsqmesh status [options]

    nsqmesh status
        begin here

    nsqmesh status --strict --wait=1m
        wait until nothing needs attention, and fail if that takes longer

It fails (exit status 1) if it finds a problem, such as a dead node or a topic
that refuses publishes. A warning, such as a deep channel, fails it only with
--strict. A note, such as that of a recent crash or of a consumer that is locked
out, never does.
`

// What fits on a screen.
const (
	statusNodes   = 10
	statusPerKind = 3
)

// Status returns the command that summarizes the mesh and says what needs attention.
func Status() cli.Command {
	return cli.ToolCommand("status", "how the mesh is, and what needs attention", statusManual, func(f *cli.Flags) cli.Run {
		t := &statusTool{}
		f.Add(&t.all, "all", "show every node and finding, not only the worst")
		f.Add(&t.strict, "strict", "fail for warnings too")
		f.Add(&t.wait, "wait", "wait up to this `duration` for it to succeed")
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

type statusTool struct {
	all, strict bool
	wait        time.Duration
}

func (t *statusTool) run(ctx context.Context, c *cluster.Cluster, _ []string, std cli.Stdio) (err error) {
	var o *admin.Overview
	interrupted := cluster.Await(ctx, t.wait, func() bool {
		o = new(admin.Overview)
		err = c.View(ctx, "/overview", nil, o)
		return err == nil && t.verdict(o.Alerts) == nil
	})
	if err = cmp.Or(interrupted, err); err != nil {
		return err
	}
	return cmp.Or(std.Show(o, func(std cli.Stdio) { t.print(o, std) }), t.verdict(o.Alerts))
}

// verdict returns the error that decides the exit status.
func (t *statusTool) verdict(alerts []admin.Alert) error {
	var problems, warnings int64
	for _, a := range alerts {
		if a.Grave {
			problems++
		} else {
			warnings++
		}
	}
	if problems > 0 || (t.strict && warnings > 0) {
		return fmt.Errorf("%s and %s", cli.Plural(problems, "problem"), cli.Plural(warnings, "warning"))
	}
	return nil
}

func (t *statusTool) print(o *admin.Overview, std cli.Stdio) {
	p := cli.NewPaint(std.Out, std.Environ)
	t.printNodes(o.NodeRows, std.Out, p)
	fmt.Fprintf(std.Out, "\n%s, %s, %s\n", cli.Plural(int64(o.Topics), "topic"), cli.Plural(int64(o.Channels), "channel"), cli.Plural(o.Clients, "consumer"))
	fmt.Fprintf(std.Out, "%s waiting, %s in flight, %s deferred", cli.Grouped(o.Depth), cli.Grouped(o.InFlight), cli.Grouped(o.Deferred))
	if in, out := o.Rates.In, o.Rates.Out; !math.IsNaN(float64(in + out)) {
		fmt.Fprintf(std.Out, "; %s/s in, %s/s out", in.Text(), out.Text())
	}
	fmt.Fprintln(std.Out)
	if o.Limited {
		fmt.Fprintln(std.Out, "This covers only the topics that you may see.")
	}
	fmt.Fprintln(std.Out)
	t.printAlerts(o.Alerts, std.Out, p)
	cli.PrintLines(std.Out, "note: ", slices.Concat(o.Uncounted.Except(api.StoreUnreadable, api.StoreClosed).Warnings(), o.Notes)) // those have alerts
}

// printNodes prints the table of nodes, with those that do not answer first.
func (t *statusTool) printNodes(nodes []admin.NodeRow, out io.Writer, p cli.Paint) {
	down := slices.DeleteFunc(slices.Clone(nodes), func(n admin.NodeRow) bool { return n.Answers })
	up := slices.DeleteFunc(slices.Clone(nodes), func(n admin.NodeRow) bool { return !n.Answers })
	shown := slices.Concat(down, up)
	if !t.all {
		shown = shown[:min(len(shown), statusNodes)]
	}
	table := &cli.Table{Head: []string{"NODE", "STATUS", "RELEASE", " UPTIME", " DEPTH", " CONSUMERS", " DISK FREE"}}
	add := addKindColumn(table, slices.ContainsFunc(nodes, func(n admin.NodeRow) bool { return n.Sidecar }))
	for _, n := range shown {
		var waiting, free string
		if n.SeenMs >= 0 { // otherwise its numbers are unknown
			waiting = cli.Grouped(n.Depth)
		}
		if n.Vitals != nil && n.Vitals.DiskFree >= 0 {
			free = cli.ByteSize(n.Vitals.DiskFree)
		}
		add(n.Sidecar, n.Name, statusCell(&n, p), n.Release(), ageCell(n.UpMs()), waiting, n.Clients, free)
	}
	table.Print(out, p)
	if len(shown) < len(nodes) {
		fmt.Fprintf(out, "... %d of %d nodes answer (--all shows them)\n", len(up), len(nodes))
	}
}

func statusCell(n *admin.NodeRow, p cli.Paint) string {
	switch {
	case n.Standing().IsStopped():
		return p.Warn(n.Status)
	case n.IsJoining():
		return p.Warn("joining")
	case !n.Answers && n.Status == "alive":
		return p.Bad("no answer")
	case !n.Answers:
		return p.Bad(n.Status)
	case n.Stopping:
		return p.Warn("stopping")
	case n.Draining:
		return p.Warn("draining")
	}
	return p.Good(n.Status)
}

// printAlerts shows the first few of each kind, so that a thousand of one kind hide no other.
func (t *statusTool) printAlerts(alerts []admin.Alert, out io.Writer, p cli.Paint) {
	if len(alerts) == 0 {
		fmt.Fprintln(out, p.Good("Nothing needs attention."))
		return
	}
	fmt.Fprintln(out, p.Title("Needs attention"))
	ofKind, hidden := map[string]int{}, 0
	for _, a := range alerts {
		ofKind[a.Kind]++
		if !t.all && ofKind[a.Kind] > statusPerKind {
			hidden++
			continue
		}
		label := p.Warn("warning")
		if a.Grave {
			label = p.Bad("problem")
		}
		fmt.Fprintf(out, "%s  %s\n", label, admin.OneLine(a.String()))
		fmt.Fprintf(out, "%s  %s\n", strings.Repeat(" ", len("warning")), admin.OneLine(a.Next))
	}
	if hidden > 0 {
		fmt.Fprintf(out, "... and %d more of these kinds (--all shows them)\n", hidden)
	}
}
