package commands

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

func TestNodesThatAreDownOrSilentDoNotLookWell(t *testing.T) {
	if rows := nodeRows([]admin.NodeRow{{Status: "dead"}, {Status: "left"}, {Status: "unknown"}}); len(rows) > 0 {
		t.Errorf("these are listed as up: %+v", rows)
	}
	var plain cli.Paint
	if got := statusCell(&admin.NodeRow{Status: "alive"}, plain); got != "no answer" {
		t.Errorf("a silent node has the status %q", got)
	}
}
