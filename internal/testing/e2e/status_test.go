package e2e

import (
	"strings"
	"testing"
)

func TestStatusAndTheChecksAgreeOnRefusedPublishes(t *testing.T) {
	n := startNode(t, t.TempDir(), "--node-name=anna")
	o := &onCall{t: t, laptop: newLaptop(t)}
	o.address = o.laptop.forward(n.addr.AdminHTTP)
	o.await(exitOK, "status", "anna alive", "0 topics")

	o.must("policy change orders max-depth=2")
	o.must("channel create orders billing")
	o.must("pub orders --message=one")
	o.await(exitOK, "status", "UPTIME DEPTH", "warning channel orders/billing", "Start its consumers", "handlers may be stuck")
	o.await(exitFault, "status --strict", "0 problems")

	o.must("pub orders --message=two")
	const refused = "publishes are refused on anna: full: channel billing"
	o.await(exitFault, "status", "problem topic orders: "+refused, "raise the limit")
	o.await(exitFault, "status --json", `"full"`)
	for command := range strings.SplitSeq("channel lag,node risk,topic info orders", ",") {
		o.await(exitOK, command, refused)
	}
	o.must("mesh --check") // a backlog holds up no upgrade

	home := startNode(t, t.TempDir(), "--node-name=bert", "--gossip-seed="+n.addr.Gossip)
	o.await(exitOK, "mesh --check --expect=2")
	o.must("policy change jobs key=body home=bert")
	o.must("pub jobs --message=one")
	home.stop()
	for _, command := range []string{"status", "mesh --check"} {
		o.await(exitFault, command, "topic jobs: publishes are refused", "bert")
	}
}
