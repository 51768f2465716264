package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// fault is a failure that is injected into a node, or the whole mesh, for a while. It is repaired before strike returns.
type fault struct {
	name   string
	strike strike
	whole  bool   // affects the mesh, and locks the nodes it needs itself
	alone  string // names an exclusive resource: no other fault with the same one starts meanwhile
	needs  string // "root", "namespaces", "clocks", "other", "raft", "key", or nothing
}

type strike func(t *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error

// step is one entry of the plan. All of it comes from the seed.
type step struct {
	at, d time.Duration
	fault *fault
	node  int
	seed  uint64
}

func (s step) String() string {
	where := fmt.Sprint("node ", s.node)
	if s.fault.whole {
		where = "mesh"
	}
	return fmt.Sprintf("%s, %s, %v", s.fault.name, where, s.d)
}

// plan returns a random sequence of faults. Half of them may start before the previous one is over.
func (t *torture) plan(rng *rand.Rand) (steps []step) {
	var usable []*fault
	for _, name := range t.cfg.faults {
		f := faultNamed(name)
		if why := t.whyImpossible(f); why != "" {
			t.cfg.logf("without %s: %s", name, why)
			continue
		}
		usable = append(usable, slices.Repeat([]*fault{f}, t.weight(f))...)
	}
	longest := min(10*time.Second, t.cfg.load/5)
	for at := time.Duration(500+rng.IntN(500)) * time.Millisecond; len(usable) > 0 && at < t.cfg.load; {
		s := step{at: at, fault: usable[rng.IntN(len(usable))], node: rng.IntN(t.cfg.nodes), seed: rng.Uint64()}
		s.d = time.Duration(rng.Int64N(int64(longest)))
		if rng.IntN(3) > 0 {
			s.d /= 10
		}
		steps = append(steps, s)
		at += t.cfg.gap/5 + time.Duration(rng.Int64N(int64(t.cfg.gap*8/5)))
		if rng.IntN(2) > 0 {
			at += s.d
		}
	}
	return steps
}

// strike carries out the plan, and returns when all faults are repaired and all nodes run.
func (t *torture) strike(ctx context.Context, rng *rand.Rand) {
	var under sync.WaitGroup
	under.Go(func() { t.churn(ctx) })
	for _, s := range t.plan(rng) {
		sleep.For(ctx, s.at-t.ledger.now())
		if ctx.Err() != nil {
			break
		}
		under.Go(func() { t.runStep(ctx, s) })
	}
	sleep.For(ctx, t.cfg.load-t.ledger.now())
	under.Wait()
	t.cfg.logf("healed")
	if n := t.jobs.checked.Load(); n > 0 {
		t.cfg.logf("checked %d long jobs", n)
	}
	for _, n := range t.members() {
		if ctx.Err() == nil {
			t.revive(n)
		}
	}
}

// revive restarts a node that has exited by itself. That fails the run, except for the one exit that docs/contributors/design.md describes.
func (t *torture) revive(n *node) {
	if n.running() {
		return
	}
	if slices.Contains(t.cfg.faults, "ioerror") && n.failedToScanRaftLog() {
		t.cfg.logf("%v exited when it failed to scan the log of the catalog group", n)
	} else {
		t.fail(fmt.Errorf("%v exited unexpectedly: %v", n, n.cmd.ProcessState))
	}
	t.ledger.down(n, model.Kill)
	if err := t.launch(n); err != nil {
		t.fail(err)
	}
}

// resourceLock returns the lock of a resource that only one fault at a time may use.
func (t *torture) resourceLock(what string) *sync.Mutex {
	lock, _ := t.locks.LoadOrStore(what, new(sync.Mutex))
	return lock.(*sync.Mutex)
}

// runStep carries out one step, unless its node is busy with another one.
func (t *torture) runStep(ctx context.Context, s step) {
	n := t.members()[s.node]
	if s.fault.alone != "" {
		if !t.resourceLock(s.fault.alone).TryLock() {
			t.cfg.logf("skipped, because another fault is using the %s: %v", s.fault.alone, s)
			return
		}
		defer t.resourceLock(s.fault.alone).Unlock()
	}
	if !s.fault.whole {
		if !n.fault.TryLock() {
			t.cfg.logf("skipped, because the node is busy: %v", s)
			return
		}
		defer n.fault.Unlock()
		t.revive(n)
	}
	t.cfg.logf("%v", s)
	defer t.ledger.fault(fmt.Sprint("step at ", s.at))()
	if err := s.fault.strike(t, ctx, n, s.d, rand.New(rand.NewPCG(s.seed, 0))); err != nil && ctx.Err() == nil {
		t.fail(fmt.Errorf("%v: %w", s, err))
	}
}

// churn creates unused topics and channels, so that the registry always has changes to spread.
func (t *torture) churn(ctx context.Context) {
	for i := 0; t.ledger.now() < t.cfg.load && ctx.Err() == nil; i++ {
		at := t.anyNode()
		topic := fmt.Sprint("extra", rand.IntN(50))
		if err := at.post("/topic/create?topic="+topic, nil); err == nil {
			_ = at.post(fmt.Sprintf("/channel/create?topic=%s&channel=c%d", topic, i%3), nil)
		}
		sleep.For(ctx, 150*time.Millisecond)
	}
}
