package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

// Missing returns an error for each node that is left out of a mesh-wide answer. The error is an Absent if gossip knows
// that the node is dead or was stopped.
func (c *Cluster) Missing(ctx context.Context, covered admin.Coverage) (missing []error) {
	var absent []Absent
	if len(c.Named) == 0 {
		absent = AbsentOf(c.Members(ctx))
	}
	for _, a := range absent {
		if a.Stopped() {
			missing = append(missing, a)
		}
	}
	for _, m := range covered.Missing {
		switch i := slices.IndexFunc(absent, func(a Absent) bool { return a.goesBy(m.Node) }); {
		case i < 0:
			missing = append(missing, fmt.Errorf("node %s does not answer: %s", m.Node, m.Reason))
		case !absent[i].Stopped(): // the first loop has added the stopped ones
			absent[i].idleSidecar = m.IdleSidecar
			missing = append(missing, absent[i])
		}
	}
	return missing
}

// Uncovered tells the user which topics and nodes a mesh-wide answer leaves out or has only old numbers for. It returns
// an error if a missing node should fail the command, as Incomplete decides.
func (c *Cluster) Uncovered(ctx context.Context, covered admin.Coverage, std cli.Stdio) error {
	NoteLimited(covered, std)
	cli.PrintLines(std.Err, "note: ", covered.Uncounted.Warnings())
	for _, m := range covered.Missing {
		if m.SeenMs > 0 {
			fmt.Fprintf(std.Err, "note: the numbers of node %s are those of %s ago\n", m.Node, cli.Brief(time.Duration(m.SeenMs)*time.Millisecond))
		}
	}
	return Incomplete(std, c.Missing(ctx, covered))
}

// NoteLimited says if an answer has only some topics, so that "none" is not taken for the whole truth.
func NoteLimited(covered admin.Coverage, std cli.Stdio) {
	if covered.Limited {
		fmt.Fprintln(std.Err, "note: this has only the topics that you may see")
	}
}

// Incomplete returns an error that names the nodes whose numbers are missing, or nil. A node that somebody has stopped gets only a note,
// because scripts must go on working during a planned restart, and so does a sidecar that died without messages.
// If a node left empty, nothing is missing.
func Incomplete(std cli.Stdio, missing []error) error {
	var failed []string
	for _, err := range missing {
		switch absent, _ := errors.AsType[Absent](err); { // any other error counts as a lost node
		case !absent.Effects().Has(standing.MayHoldMessages):
		case absent.Harmless():
			fmt.Fprintf(std.Err, "note: %v, and could not be asked (nsqmesh node risk says what it holds)\n", absent)
		default:
			failed = append(failed, err.Error())
		}
	}
	if len(failed) == 0 {
		return nil
	}
	return cli.Incomplete("the numbers are incomplete: %s (nsqmesh node risk says what that means)", strings.Join(failed, "; "))
}
