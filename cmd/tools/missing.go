package tools

import (
	"errors"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
)

// incomplete returns an error that names the nodes whose numbers are missing, or nil. A node that somebody has stopped gets only a note,
// because scripts must go on working during a planned restart.
func incomplete(std cli.Stdio, missing []error) error {
	var failed []string
	for _, err := range missing {
		if a, absent := errors.AsType[cluster.Absent](err); absent && a.Stopped() {
			fmt.Fprintf(std.Err, "note: %v; the messages on its disk are not counted (nsqmesh risk shows them)\n", a)
		} else {
			failed = append(failed, err.Error())
		}
	}
	return incompleteError(failed)
}

// uncovered is incomplete for an answer of an Admin.
func uncovered(c admin.Coverage) error {
	var failed []string
	for _, m := range c.Missing {
		failed = append(failed, "node "+m.Node+": "+m.Reason)
	}
	return incompleteError(failed)
}

func incompleteError(failed []string) error {
	if len(failed) == 0 {
		return nil
	}
	return fmt.Errorf("the numbers are incomplete: %s (nsqmesh risk says what that means)", strings.Join(failed, "; "))
}
