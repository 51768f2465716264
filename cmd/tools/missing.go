package tools

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
)

// incomplete returns an error that names the nodes whose numbers are missing, or nil. A node that somebody has stopped gets only a note,
// because scripts must go on working during a planned restart. If it left empty, nothing is missing.
func incomplete(std cli.Stdio, missing []error) error {
	var failed []string
	for _, err := range missing {
		switch a, _ := errors.AsType[cluster.Absent](err); {
		case a.Empty:
		case a.Stopped():
			fmt.Fprintf(std.Err, "note: %v, and could not be asked (nsqmesh risk says what it holds)\n", a)
		default:
			failed = append(failed, err.Error())
		}
	}
	if len(failed) == 0 {
		return nil
	}
	return fmt.Errorf("the numbers are incomplete: %s (nsqmesh risk says what that means)", strings.Join(failed, "; "))
}

// leftEmpty reports whether an error of fetchStats is about a node that holds nothing.
func leftEmpty(err error) bool {
	a, _ := errors.AsType[cluster.Absent](err)
	return a.Empty
}

// uncovered is incomplete for an answer of an Admin, which does not count stopped nodes as missing.
func uncovered(ctx context.Context, c *cluster.Cluster, covered admin.Coverage, std cli.Stdio) error {
	var missing []error
	for _, m := range covered.Missing {
		missing = append(missing, fmt.Errorf("node %s: %s", m.Node, m.Reason))
	}
	for _, a := range cluster.AbsentOf(c.Members(ctx)) {
		if a.Stopped() {
			missing = append(missing, a)
		}
	}
	return incomplete(std, missing)
}
