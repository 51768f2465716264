package e2e

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/node/testkit"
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
		if status, _, errOut := nsqmesh("", append(words, "--address="+at.addr.HTTP)...); status != cli.ExitOK {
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
	r.nodes[0].Kill()
	startEmpty(r.nodes[0])
	for i, flags := range [][]string{nil, {"--node-name=another"}} {
		newest, old := r.nodes[i], r.nodes[i+1]
		step(newest, "mesh --check --strict", "")
		step(newest, "node drain", old.addr.HTTP)
		old.stop()
		startEmpty(old, flags...)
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
