package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The recipe of docs/operations.md replaces a failed machine and then all others, and waits for nothing else.
func TestRecipeReplacesAllMachinesWithoutLoss(t *testing.T) {
	long(t)
	_, recipe, _ := strings.Cut(readManual(t, "operations.md"), "## Replace machines or disks")
	r := startReplicated(t)
	step := func(at *process, begins, node string) {
		t.Helper()
		_, rest, _ := strings.Cut(recipe, "`nsqmesh "+begins)
		options, _, _ := strings.Cut(rest, "`")
		words := strings.Fields(begins + strings.NewReplacer("NODE", node, "1h", patience.String()).Replace(options))
		if status, _, errOut := nsqmesh("", append(words, "--address="+at.addr.HTTP)...); status != exitOK {
			t.Fatalf("%v ended with %d: %s", words, status, errOut)
		}
	}
	startEmpty := func(p *process, flags ...string) {
		if err := errors.Join(os.RemoveAll(p.dir), os.Mkdir(p.dir, 0o700)); err != nil {
			t.Fatal(err)
		}
		p.start(flags...)
	}

	const backlog = 500
	policies := map[string]string{"replicated": `{"replicas":"3"}`, "durable": `{"durability":"fsync"}`, "plain": `{"durability":"memory"}`}
	for topic, settings := range policies {
		post(t, r.nodes[1].nsqd("/policy/set?pattern="+topic), settings)
		if err := newProducer(t, r.nodes[1].addr.TCP).MultiPublish(topic, span{0, backlog}.bodies()); err != nil {
			t.Fatal(err)
		}
	}
	r.load.advance(300)
	failed := r.nodes[0].name()
	r.nodes[0].Kill()
	waitForNodes(t, 2, r.nodes[1]) // until then nobody knows of a failure
	startEmpty(r.nodes[0])
	step(r.nodes[1], "mesh forget", failed)
	for i, keepsName := range []bool{false, true} {
		newest, old, name := r.nodes[i], r.nodes[i+1], r.nodes[i+1].name()
		step(newest, "mesh --check --strict", "")
		step(newest, "node drain", name)
		old.stop()
		if keepsName {
			startEmpty(old, "--node-name="+name)
		} else {
			startEmpty(old)
			step(newest, "mesh forget", name)
		}
	}
	step(r.nodes[2], "mesh --check --strict", "")

	r.end()
	for topic := range policies {
		got := newTally(backlog)
		if err := newConsumer(t, topic, "c", 100, got.handle).ConnectToNSQLookupd(r.nodes[0].addr.LookupHTTP); err != nil {
			t.Fatal(err)
		}
		testkit.Wait(t, "the backlog of "+topic, func() bool { return len(got.missing()) == 0 })
	}
}

// name returns the name that a running node has in its mesh.
func (p *process) name() string {
	var mesh api.Mesh
	if err := json.Unmarshal([]byte(get(p.t, p.lookupd("/mesh?compare=false"))), &mesh); err != nil {
		p.t.Fatal(err)
	}
	return mesh.Members[slices.IndexFunc(mesh.Members, func(m api.Member) bool { return m.Self })].Name
}

func TestDrainHandsTheOnlyVoteToASpare(t *testing.T) {
	long(t)
	const warning = "is the only voter of the catalog group"
	old := startNode(t, t.TempDir(), "--raft-bootstrap-expect=1", "--node-name=old")
	waitForGroup(t, 1, 0, old)
	drain := func(at *process, args ...string) string {
		t.Helper()
		status, out, errOut := runTool(t, at, "", append([]string{"node", "drain"}, args...)...)
		if status != exitOK {
			t.Fatalf("drain %v ended with %d: %s", args, status, errOut)
		}
		return out + errOut
	}
	wantWords(t, drain(old, "--stay", "old"), warning)

	next := startNode(t, t.TempDir(), "--raft-bootstrap-expect=1", "--node-name=next", "--gossip-seed="+old.addr.Gossip)
	waitForGroup(t, 1, 1, old, next)
	if out := drain(next, "--stay", "old"); strings.Contains(out, warning) {
		t.Errorf("with a spare: %s", out)
	}
	if st := next.raft(); st.Role != "leader" || st.Voters != 1 {
		t.Fatalf("after the drain: %+v", st)
	}
	drain(next, "--cancel", "old")
	waitForGroup(t, 1, 1, next)
	old.Kill()
	post(t, next.lookupd("/topic/create?topic=orders"), "")
}
