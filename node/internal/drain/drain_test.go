package drain

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

type testVoter struct {
	err     error
	yielded bool
}

func (v *testVoter) YieldLastVote(context.Context) error {
	v.yielded = true
	return v.err
}

func (v *testVoter) Stay() { v.yielded = false }

func TestNodeThatStaysIsDrainedOnlyWithoutTheLastVote(t *testing.T) {
	for name, c := range map[string]struct {
		stay, yields     bool
		ofVote, ofTarget error
		want             string
	}{
		"it stays":              {stay: true, yields: true, want: Drained},
		"it leaves":             {want: Drained},
		"nobody takes the vote": {stay: true, yields: true, ofVote: context.DeadlineExceeded, want: Failed},
		"messages remain":       {stay: true, ofTarget: queue.ErrFull, want: Failed},
	} {
		inPair(t, name, permanent, func(t *testing.T, from, to *testNode) {
			voter := &testVoter{err: c.ofVote}
			from.Voter, to.answer = voter, func(transfer.Batch) error { return c.ofTarget }
			from.Put("t", 1, "x")
			if from.wantDrain(Options{Stay: c.stay}, c.want); voter.yielded != c.yields {
				t.Errorf("it has yielded its vote: %t", voter.yielded)
			}
			if err := from.Cancel(); voter.yielded {
				t.Errorf("it stays out of the group after a cancel (%v)", err)
			}
		})
	}
}

func TestNoDrainMovesMessagesOnceTheNodeStops(t *testing.T) {
	inPair(t, "during a drain", permanent, func(t *testing.T, from, to *testNode) {
		var isBusy atomic.Bool
		from.node.Refuse = func(error) {
			isBusy.Store(true)
			time.Sleep(time.Second)
			isBusy.Store(false)
		}
		from.Put("t", 1, "x")
		from.begin(patient)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if err := from.Run(ctx); err != nil || isBusy.Load() {
			t.Errorf("Run has returned %v before the drain's end", err)
		}
		from.begin(patient)
		<-from.done
		if s := from.Status(); s.State == Drained || to.received.Load() > 0 {
			t.Errorf("%d messages have moved: %+v", to.received.Load(), s)
		}
	})
}

func TestDrainWaitsOnlyForConsumersThatHaveWork(t *testing.T) {
	const wait, timeout = time.Second, 3 * time.Second
	abandon := func(n *testNode) { n.beginJob().Close() }
	subscribe := func(n *testNode) { n.Subscribe("t", "a", queue.Terms{}) }
	work := func(n *testNode) { n.beginJob() }
	put := func(n *testNode) { n.Put("t", 1, "x") }
	create := func(n *testNode) { n.Channel("t", "a") }
	pause := func(n *testNode) { n.Channel("t", "a").Pause(true) }
	type steps = []func(*testNode)
	for name, c := range map[string]struct {
		node  registry.Node
		steps steps
		want  time.Duration
	}{
		"a consumer":                   {permanent, steps{subscribe, put}, wait},
		"no consumer":                  {permanent, steps{create, put}, 0},
		"a paused channel":             {permanent, steps{pause, subscribe, put}, 0},
		"an abandoned job":             {permanent, steps{abandon}, timeout},
		"a sidecar's job":              {sidecar, steps{work}, timeout},
		"a sidecar's abandoned job":    {sidecar, steps{abandon}, 0},
		"the same with an idle worker": {sidecar, steps{abandon, subscribe}, 0},
	} {
		inPair(t, name, c.node, func(t *testing.T, from, to *testNode) {
			for _, step := range c.steps {
				step(from)
			}
			if got := from.consumersHaveWork(); got != (c.want > 0) {
				t.Errorf("consumers have work: %t", got)
			}
			took := from.wantDrain(Options{Wait: wait, Timeout: timeout, Stay: true}, Drained)
			if took.Truncate(wait) != c.want || to.received.Load() != 1 {
				t.Errorf("%d messages have moved after %v, want one after %v", to.received.Load(), took, c.want)
			}
		})
	}
}

func TestDrainAwaitsTheJobsOfALogThatHasMoved(t *testing.T) {
	inPair(t, "until its timeout", permanent, func(t *testing.T, from, to *testNode) {
		from.Limits, to.Limits = onDisk, onDisk
		from.beginJob()
		if took := from.wantDrain(Options{Timeout: time.Second, Stay: true}, Drained); took.Truncate(time.Second) != time.Second {
			t.Errorf("the drain took %v", took)
		}
	})
}
