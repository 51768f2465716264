package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestEventsOutliveAllNodesOfTheirTime(t *testing.T) {
	long(t)
	nodes := startMesh(t, 2)
	post(t, nodes[0].nsqd("/mpub?topic=orders"), "1\n2\n3")
	post(t, nodes[0].nsqd("/topic/delete?topic=orders"), "")
	eventsOf := func(n *process) string {
		_, out, _ := runTool(t, n, "", "mesh", "events")
		return out
	}
	awaitCopy := func(n *process) {
		testkit.Wait(t, "a copy of the delete", func() bool { return strings.Contains(get(t, n.nsqd("/audit")), "delete-topic") })
	}
	awaitCopy(nodes[1])
	nodes[0].Kill()
	heir := startNode(t, t.TempDir(), "--gossip-seed="+nodes[1].addr.Gossip)
	awaitCopy(heir)
	if got := eventsOf(heir); strings.Count(got, "delete-topic") != 1 {
		t.Errorf("want the delete once, although two nodes have it:\n%s", got)
	}
	succeed(t, heir, "node", "drain", "--wait=0", nodes[1].addr.HTTP)
	nodes[1].Await() // it hands over its last event while it stops
	wantWords(t, eventsOf(heir), "this drops 3 messages of orders: 3 waiting", "draining", "left the mesh")
}

func TestPreviewsOfCommandsChangeNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startNode(t, dir)
	succeed(t, n, "policy", "set", "orders", "durability=disk")
	succeed(t, n, "channel", "create", "orders", "billing")
	post(t, n.nsqd("/mpub?topic=orders"), "1\n2")
	post(t, n.nsqd("/pub?topic=orders&defer=600000"), "later")
	testkit.Wait(t, "the topic in lookups", func() bool { return n.listsProducers("orders", n) })
	_, rest, _ := strings.Cut(get(t, n.nsqd("/channel/peek?topic=orders&channel=billing&state=deferred")), `"id":"`)
	id, _, _ := strings.Cut(rest, `"`)
	for _, c := range [][2]string{
		{"topic delete orders --preview", "3 messages of orders/billing: 2 waiting, 1 deferred"},
		{"message drop orders billing --preview " + id, "1 message of orders/billing: 1 deferred"},
		{"channel pause orders billing --preview", "nothing would be lost"},
		{"node drain --preview " + n.addr.HTTP, "nothing would be lost"},
		{"topic empty orders", "the channels keep 3 messages"},
		{"message release orders billing " + id, "released 1 message"},
		{"channel empty orders billing --preview --json", `"state":"waiting","messages":3`},
	} {
		wantWords(t, succeed(t, n, strings.Fields(c[0])...), c[1])
	}
	n.Kill()
	for range 2 {
		wantWords(t, succeed(t, n, "journal", "discard", "disk", "--data-path="+dir, "--preview"), "3 messages of orders")
	}
	succeed(t, n, "journal", "discard", "disk", "--data-path="+dir)
	events, _ := os.ReadFile(filepath.Join(dir, "nsqmesh.events"))
	wantWords(t, string(events), "discard-journal")
}
