package main

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

func TestJournalCommandsOnAStoppedNode(t *testing.T) {
	var dataPath string
	node := servertest.Start(t, func(o *server.Options) { dataPath = o.DataPath })
	o := operator{T: t, nodes: []*servertest.Node{node}}
	o.setPolicy("orders", "durability=disk key=topic")
	o.publish(0, "orders", "order", 3)
	node.Stop()

	dir := "--data-path=" + dataPath
	if _, out, _ := nsqmesh("journal", "status", dir); strings.Count(out, "orders") != 1 {
		t.Errorf("want one row for the topic, and none for the record of its home:\n%s", out)
	}
	if status, _, notes := nsqmesh("journal", "export", dir, "orders", "odrers"); status != 0 || notes != "note: this node has no durable topic odrers\n" {
		t.Errorf("export of a mistyped topic: status %d and %q", status, notes)
	}
}
