package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// allFaults returns all faults that can be chosen. Each is repaired by the time its strike returns.
func allFaults() []*fault {
	const newcomers = "new nodes" // they know only addresses, so they would join the second mesh at a reused one
	return []*fault{
		{name: "kill", strike: strikeKill},
		{name: "leader", strike: strikeLeader, whole: true, needs: "raft"},
		{name: "pause", strike: strikePause},
		{name: "restart", strike: strikeRestart},
		{name: "move", strike: strikeMove},
		{name: "rolling", strike: strikeRolling, whole: true},
		{name: "home", strike: strikeHome, alone: "policy", needs: "key"},
		{name: "raise", strike: strikeRaise, whole: true, alone: newcomers, needs: "key"},
		{name: "upgrade", strike: strikeUpgrade, whole: true, alone: "versions", needs: "other"},
		{name: "leave", strike: strikeLeave},
		{name: "join", strike: strikeJoin, whole: true, alone: newcomers},
		{name: "drain", strike: strikeDrain},
		{name: "wipe", strike: strikeWipe, alone: newcomers},
		{name: "replace", strike: strikeReplace, whole: true, alone: newcomers},
		{name: "reuse", strike: strikeReuse, alone: newcomers},
		{name: "damage", strike: strikeDamage},
		{name: "powercut", strike: strikePowerCut, needs: "fsync"},
		{name: "clock", strike: strikeClock, needs: "clocks"},
		{name: "full", strike: strikeFull, needs: "root"},
		{name: "crumbs", strike: strikeCrumbs, alone: "crumbs", needs: "root"},
		{name: "ioerror", strike: strikeIOError, needs: "root"},
		{name: "operator", strike: strikeOperator, whole: true},
		{name: "garbage", strike: strikeGarbage},
		{name: "flood", strike: strikeFlood},
		{name: "slow", strike: strikeSlow},
		{name: "overload", strike: strikeOverload, whole: true},
		{name: "keys", strike: strikeKeys, whole: true, alone: "keys"},
		{name: "isolate", strike: strikeIsolate, alone: "network", needs: "namespaces"},
		{name: "halves", strike: strikeHalves, whole: true, alone: "network", needs: "namespaces"},
		{name: "bridge", strike: strikeBridge, whole: true, alone: "network", needs: "namespaces"},
		{name: "ring", strike: strikeRing, whole: true, alone: "network", needs: "namespaces"},
		{name: "oneway", strike: strikeOneWay, alone: "network", needs: "namespaces"},
		{name: "udploss", strike: strikeUDPLoss, alone: "network", needs: "namespaces"},
		{name: "badnet", strike: strikeBadNet, whole: true, alone: "network", needs: "namespaces"},
	}
}

func faultNames() (names []string) {
	for _, f := range allFaults() {
		names = append(names, f.name)
	}
	return names
}

func faultNamed(name string) *fault {
	all := allFaults()
	return all[slices.IndexFunc(all, func(f *fault) bool { return f.name == name })]
}

// whyImpossible returns why a fault is not possible in this run, or "" if it is.
func (t *torture) whyImpossible(f *fault) string {
	switch {
	case f.needs == "namespaces" && t.net == nil:
		return "it needs root and the command ip"
	case f.needs == "clocks" && !t.hasClocks():
		return "it needs -seeded and linux/amd64"
	case f.needs == "other" && t.cfg.other == "":
		return "it needs -other"
	case f.needs == "other" && !t.otherKnowsPolicy():
		return "the other version does not know the policy of -setting=" + t.cfg.setting
	case f.needs == "key" && !settings[t.cfg.setting].keyed():
		return "it needs -setting=keys or shares"
	case f.needs == "raft" && !settings[t.cfg.setting].raft:
		return "it needs -setting=raft"
	case f.needs == "fsync" && (!settings[t.cfg.setting].synced() || os.Geteuid() != 0):
		return "it needs root, and -setting=default, relay or replicas"
	case f.needs == "root" && os.Geteuid() != 0:
		return "it needs root"
	}
	return ""
}

// strikeKill kills a node with SIGKILL, and restarts it on the same data directory after a while.
func strikeKill(t *torture, ctx context.Context, n *node, d time.Duration, _ *rand.Rand) error {
	return t.crash(ctx, n, model.Kill, d, func() error { return nil })
}

// crash kills a node, calls do to change its disk, and starts it again after a while.
func (t *torture) crash(ctx context.Context, n *node, blow model.Blow, away time.Duration, do func() error) error {
	n.kill()
	t.ledger.down(n, blow)
	if err := do(); err != nil {
		return err
	}
	sleep.For(ctx, away)
	return t.launch(n)
}

// launch starts a node again, and tells the model.
func (t *torture) launch(n *node) error {
	defer t.ledger.up(n)
	return n.launch()
}

// stop stops a node cleanly, and tells the model.
func (t *torture) stop(n *node) error {
	t.jobs.stops.Store(n.index, time.Now())
	t.ledger.tell(func(m *model.Model) { m.Stopping(n.index) })
	defer t.ledger.down(n, model.Stop)
	return n.stop()
}

// strikePause stops the process with SIGSTOP, sometimes for much longer than any timeout: up to a minute in a run of a minute.
func strikePause(_ *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	if rng.IntN(4) == 0 {
		d *= 6
	}
	n.signal(syscall.SIGSTOP)
	sleep.For(ctx, max(d, time.Second))
	n.signal(syscall.SIGCONT)
	return nil
}

func strikeRestart(t *torture, ctx context.Context, n *node, d time.Duration, _ *rand.Rand) error {
	return t.restart(ctx, n, d/10)
}

// restart stops a node cleanly and starts it again. That must not lose anything.
func (t *torture) restart(ctx context.Context, n *node, away time.Duration) error {
	t.revive(n)
	if err := t.stop(n); err != nil {
		return err
	}
	sleep.For(ctx, away)
	return t.launch(n)
}

// strikeMove restarts a node at another address under its name.
func strikeMove(t *torture, ctx context.Context, n *node, d time.Duration, _ *rand.Rand) error {
	next, err := t.newAddress(n)
	if err != nil {
		return err
	}
	n.address.Store(next)
	return t.restart(ctx, n, d/10)
}

// strikeRolling restarts all nodes, one after the other.
func strikeRolling(t *torture, ctx context.Context, _ *node, _ time.Duration, _ *rand.Rand) error {
	for _, n := range t.members() {
		if err := t.withNode(n, func() error { return t.restart(ctx, n, 0) }); err != nil {
			return err
		}
	}
	return nil
}

// withNode calls do as soon as no other fault has a node, and the node runs.
func (t *torture) withNode(n *node, do func() error) error {
	n.fault.Lock()
	defer n.fault.Unlock()
	t.revive(n)
	return do()
}

// strikeLeave stops a node cleanly for longer than the others wait for it.
func strikeLeave(t *torture, ctx context.Context, n *node, d time.Duration, _ *rand.Rand) error {
	return t.restart(ctx, n, 2*time.Second+d)
}

// strikeJoin adds a node, up to three of them.
func strikeJoin(t *torture, _ context.Context, _ *node, _ time.Duration, _ *rand.Rand) error {
	if len(t.members()) >= t.cfg.nodes+3 {
		return nil
	}
	t.resourceLock("keys").Lock() // a rotation reaches only members, and would lock the new node out
	defer t.resourceLock("keys").Unlock()
	n, err := t.add()
	if err == nil {
		t.ledger.up(n)
	}
	return err
}

// strikeDrain drains a node for a while and then cancels the drain, finished or not.
func strikeDrain(t *torture, ctx context.Context, n *node, d time.Duration, _ *rand.Rand) error {
	ended := t.ledger.drain(n)
	defer ended()
	if err := n.post("/drain?stay=true&wait=100ms", nil); err != nil {
		return fmt.Errorf("drain: %w", err)
	}
	sleep.For(ctx, max(d, time.Second))
	if err := n.post("/drain/cancel", nil); err != nil {
		return fmt.Errorf("end draining: %w", err)
	}
	return nil
}

// strikeWipe replaces a node with one that has the same name and an empty disk. Only one is wiped at a time: the state of the mesh must
// survive on the other disks, and a raft group survives the loss of one voter.
func strikeWipe(t *torture, ctx context.Context, n *node, d time.Duration, _ *rand.Rand) error {
	if err := t.crash(ctx, n, model.Wipe, d, func() error { return emptyFolder(n.dir) }); err != nil {
		return err
	}
	t.awaitReady(ctx, n)
	if settings[t.cfg.setting].raft {
		t.awaitVoters(ctx)
	}
	if settings[t.cfg.setting].replicated() {
		t.awaitReplicas(ctx)
	}
	return nil
}
