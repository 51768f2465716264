package receiver

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// work runs a worker's loop until the test ends.
func (n *testNode) work(p *Poll, handle func(ctx context.Context, batch []got)) {
	ctx := n.t.Context()
	var loop sync.WaitGroup
	n.t.Cleanup(loop.Wait)
	loop.Go(func() {
		for {
			batch, err := n.receive(ctx, p)
			if err != nil {
				return
			}
			if len(batch) > 0 {
				handle(ctx, batch)
			}
		}
	})
}

// tally counts bodies.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *tally) add(body string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[string]int{}
	}
	t.counts[body]++
}

func (t *tally) read() map[string]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.counts)
}

func numbered(prefix string, n int) (bodies string) {
	for i := range n {
		bodies += fmt.Sprint(prefix, i, " ")
	}
	return bodies
}

func TestWorkerLivesUntilItHasBeenIdleForAWhile(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		p := pollOf("", 1, 0)
		p.Channel, p.Timeout = "c#ephemeral", touchLimit
		exists := func() bool { return n.broker.FindTopic("t").FindChannel(p.Channel) != nil }
		n.want(p, "")
		n.publish("a")
		m := n.want(p, "a")
		sleepFor(linger + time.Second)
		n.wantCause(Accepted, finish, m...)
		if sleepFor(linger - time.Second); !exists() || len(n.Stats()) != 1 {
			t.Error("the worker has ended early")
		}
		if sleepFor(2 * time.Second); exists() || len(n.Stats()) != 0 {
			t.Error("the idle worker stays")
		}
		n.wantCause(Ended, finish, m...)
		n.want(p, "")
	})
}

func TestPollsOfOneIdentityAreOneConsumer(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a b c")
		held := n.want(pollOf("", 3, 0), "a b c")
		n.wantCause(Accepted, finish, held[0])
		n.wantCause(Accepted, Answer{Verb: Fail}, held[1])
		for range 100 {
			n.background(t.Context(), pollOf("", 2, time.Minute))
		}
		n.want(pollOf("named", 1, 0), "")
		all := n.Stats()
		if len(all) != 2 || n.channel.LocalConsumers().Count != 2 {
			t.Fatalf("the workers are %+v", all)
		}
		if s := all[0]; s.ReadyCount != 201 || s.InFlight != 1 || s.MessageCount != 3 || s.FinishCount != 1 || s.RequeueCount != 1 {
			t.Errorf("the statistics are %+v", s)
		}
	})
}

func TestDisconnectAndDeleteEndPolls(t *testing.T) {
	inBubble(t, &policy.Limits{RequeueOnDisconnect: true}, func(t *testing.T, n *testNode) {
		n.publish("a")
		n.want(pollOf("w", 1, 0), "a")
		poll := n.background(t.Context(), pollOf("w", 1, time.Minute))
		if n.Disconnect("proxy:1") != 0 || n.Disconnect(n.Stats()[0].RemoteAddress) != 1 || n.ended(poll).err != ErrDisconnected {
			t.Error("the worker was not disconnected")
		}
		held := n.want(pollOf("w", 1, 0), "a")
		poll = n.background(t.Context(), pollOf("w", 1, time.Minute))
		n.must(n.broker.FindTopic("t").DeleteChannel("c"))
		if err := n.ended(poll).err; err != ErrDisconnected {
			t.Errorf("the poll ended with %v", err)
		}
		n.wantCause(Ended, finish, held...)
	})
}

// startBrokenAndHealthy runs a worker that fails every job at once, and returns the count of its failures. Another, whose
// successes prove that the jobs are good, takes a second for each.
func startBrokenAndHealthy(n *testNode, clientID string) *tally {
	failures := new(tally)
	n.work(pollOf("healthy", 1, time.Minute), func(ctx context.Context, batch []got) {
		sleep.For(ctx, time.Second)
		n.answer(finish, batch...)
	})
	n.publish(numbered("job", 500))
	sleepFor(1500 * time.Millisecond)
	n.work(pollOf(clientID, 1, time.Minute), func(ctx context.Context, batch []got) {
		sleep.For(ctx, 10*time.Millisecond)
		failures.add("")
		n.answer(after(Fail, 0), batch...)
	})
	return failures
}

func TestNamedWorkerThatKeepsFailingIsSlowed(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		failures := startBrokenAndHealthy(n, "broken")
		if sleepFor(20 * time.Second); failures.read()[""] > 200 {
			t.Errorf("it has failed %d times", failures.read()[""])
		}
	})
}

func TestWorkerThatHasEndedDoesNotSlowTheNext(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("good")
		n.wantCause(Accepted, finish, n.want(pollOf("first", 1, 0), "good")...)
		n.want(pollOf("first", 1, 0), "")
		n.publish(strings.Repeat("bad ", 30))
		for range 30 {
			n.wantCause(Accepted, after(Fail, time.Hour), n.want(pollOf("second", 1, 0), "bad")...)
			sleepFor(10 * time.Millisecond)
		}
	})
}

func TestBrokenWorkerHoldsUpNoOtherBehindItsProxy(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		startBrokenAndHealthy(n, "")
		for range 10 {
			sleepFor(time.Second)
			began := time.Now()
			batch, err := n.receive(t.Context(), pollOf("", 1, time.Minute))
			if n.must(err); len(batch) != 1 || time.Since(began) > 0 {
				t.Fatalf("got %v after %v", batch, time.Since(began))
			}
			n.wantCause(Accepted, finish, batch...)
		}
		if sleepFor(time.Millisecond); len(n.Stats()) != 2 || n.channel.LocalConsumers().Count > 3 {
			t.Errorf("%d workers have %d subscriptions", len(n.Stats()), n.channel.LocalConsumers().Count)
		}
	})
}

func TestWorkerThatNeverAnswersHoldsUpNoOtherBehindItsProxy(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.work(pollOf("", 20, time.Minute), func(ctx context.Context, _ []got) { sleep.For(ctx, jobTimeout) })
		n.publish(numbered("job", 1000))
		for range 50 {
			sleepFor(time.Second)
			batch, _ := n.receive(t.Context(), pollOf("", 10, 0))
			if n.wantCause(Accepted, finish, batch...); len(batch) != 10 {
				t.Fatalf("the healthy worker got %d jobs", len(batch))
			}
		}
	})
}

func TestPoisonIsFoundWithoutTakingOthersAlong(t *testing.T) {
	for name, clientIDs := range map[string][]string{
		"one with a name": {"a"}, "one without": {""}, "three with names": {"a", "b", "c"}, "three without": {"", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, &policy.Limits{MaxAttempts: 3}, func(t *testing.T, n *testNode) {
				var done tally
				n.publish("poison1 " + numbered("early", 12) + "poison2 poison3 " + numbered("late", 18))
				for _, id := range clientIDs {
					n.work(pollOf(id, 10, time.Minute), func(ctx context.Context, batch []got) {
						sleep.For(ctx, 100*time.Millisecond)
						if strings.Contains(bodiesOf(batch), "poison") { // the process crashes, and is started again
							return
						}
						for i, cause := range n.answer(finish, batch...) {
							if cause == Accepted {
								done.add(batch[i].body)
							}
						}
					})
				}
				sleepFor(20 * jobTimeout)
				c := n.broker.Stats("t", "c")[0].Channels[0]
				if len(done.read()) != 30 || c.Depth+c.InFlight+c.Deferred != 0 {
					t.Errorf("%d of 30 good jobs are done, and the channel has %+v", len(done.read()), c)
				}
			})
		})
	}
}

func TestSuspectHoldsUpOnlyOneOfTheHandlersWithOwnNames(t *testing.T) {
	inBubble(t, &policy.Limits{MaxAttempts: 3}, func(t *testing.T, n *testNode) {
		var done tally
		for handler := range 10 {
			n.work(pollOf(fmt.Sprint("w-", handler), 1, time.Minute), func(_ context.Context, batch []got) {
				if batch[0].body == "good" {
					n.answer(finish, batch...)
					done.add("good")
				}
			})
		}
		n.publish(numbered("unanswered", 5))
		for sent := 1; sent <= 100; sent++ {
			if n.publish("good"); done.read()["good"] != sent {
				t.Fatalf("good job %d has to wait", sent)
			}
			sleepFor(jobTimeout / 10)
		}
	})
}

// Any other job might crash the process, and so take the suspect's last attempt.
func TestSuspectIsAloneAmongThePollsOfOneName(t *testing.T) {
	inBubble(t, &policy.Limits{MaxAttempts: 2}, func(t *testing.T, n *testNode) {
		n.publish("suspect")
		n.want(pollOf("w", 1, 0), "suspect")
		lastAttempt := n.want(pollOf("w", 1, time.Minute), "suspect")
		n.publish("poison")
		n.want(pollOf("w", 1, 0), "")
		n.wantCause(Accepted, finish, lastAttempt...)
		n.want(pollOf("w", 1, 0), "poison")
	})
}

func TestTrialHoldsUpNoOtherWorkerBehindTheProxy(t *testing.T) {
	inBubble(t, &policy.Limits{MaxAttempts: 2}, func(t *testing.T, n *testNode) {
		n.publish("suspect1 suspect2")
		n.want(pollOf("", 2, 0), "suspect1 suspect2")
		sleepFor(jobTimeout / 2)
		n.publish("long")
		long := n.want(pollOf("", 1, 0), "long")
		trial, other := n.background(t.Context(), pollOf("", 5, time.Minute)), n.background(t.Context(), pollOf("", 5, time.Minute))
		sleepFor(jobTimeout/2 + time.Second)
		n.publish("good")
		if first, second := bodiesOf(n.ended(trial).messages), bodiesOf(n.ended(other).messages); first+second != "suspect1good" && first+second != "goodsuspect1" {
			t.Errorf("the polls got %q and %q", first, second)
		}
		n.wantCause(Accepted, finish, long...)
	})
}

func TestWorkersWithoutNamesNeedOnlyOnePlace(t *testing.T) {
	inBubble(t, &policy.Limits{MaxAttempts: 2}, func(t *testing.T, n *testNode) {
		n.publish("a b")
		n.want(pollOf("", 2, 0), "a b")
		for _, body := range []string{"a", "b"} {
			n.wantCause(Accepted, finish, n.want(pollOf("", 2, time.Minute), body)...)
		}
	}, func(o *queue.Options) { o.MaxChannelConsumers = 1 })
}
