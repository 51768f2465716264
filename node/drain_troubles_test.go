package node

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// drainAndLeave runs a drain to its end, and reports whether the node would stop now.
func drainAndLeave(t *testing.T, d *Drainer) (left bool) {
	t.Helper()
	noError(t, d.Drain(DrainOptions{Timeout: 2 * time.Second}))
	testkit.WaitWithin(t, 10*time.Minute, "the drain to end", func() bool { return d.Status().State == Drained || d.Status().State == Failed })
	select {
	case <-d.Left():
		return true
	case <-time.After(2 * time.Second):
		if s := d.Status(); s.State != Failed || s.Err == nil {
			t.Errorf("the node stays with the status %+v, want a failure", s)
		}
		return false
	}
}

func wantToLeave(t *testing.T, d *Drainer) {
	t.Helper()
	if !drainAndLeave(t, d) {
		t.Fatalf("the drain has failed: %v", d.Status().Err)
	}
}

func wantToStay(t *testing.T, d *Drainer, why string) {
	t.Helper()
	if drainAndLeave(t, d) {
		t.Fatalf("the node has left although %s", why)
	}
}

// storages are the ways in which a drain finds messages stored: under one policy, which another may have replaced since.
var storages = map[string][2]policy.Policy{
	"memory":                    {nil, nil},
	"durable":                   {onDisk, onDisk},
	"no longer durable":         {onDisk, inMemory},
	"the target chooses memory": {nil, inMemory},
	"newly durable":             {nil, onDisk},
}

func TestDrainTakesEveryStateOfEveryQueueAlong(t *testing.T) {
	for name, policies := range storages {
		runInBubble(t, name, func(t *testing.T) {
			from, to := linkedPair(t, policies[0])
			to.broker.Clock().Set(-time.Hour)
			from.channel(t, "t", "0#ephemeral")
			from.put(t, "t", "requeued1", "requeued2", "running1", "running2")
			for _, channel := range []string{"a", "b"} {
				s := subscribe(t, from.channel(t, "t", channel))
				ids := message.IDs(take(s))
				s.SetReady(0)
				s.Requeue(ids[:2], []time.Duration{90 * time.Second, 90 * time.Second}, func(_ int, err error) { t.Error(err) })
			}
			from.put(t, "t", "waiting1", "deferred1@90s", "deferred2@90s", "waiting2")
			noError(t, sentBack.send(from, from.batchOf("back1", "back2")))
			from.broker.FindTopic("t").Pause(true)
			from.put(t, "t", "paused1", "paused2@90s")
			from.put(t, "u", "x", "y")
			from.configure(policies[1])
			to.configure(policies[1])

			d, _ := startDrainer(t, from, to)
			wantToLeave(t, d)
			time.Sleep(70 * time.Second) // running jobs time out
			wantDelivered(t, "running1 running2 waiting1 waiting2 back1 back2 paused1", to)
			time.Sleep(20 * time.Second)
			wantDelivered(t, "requeued1 requeued2 deferred1 deferred2 paused2", to)
			to.channel(t, "u", "c")
			wantInChannel(t, "u", "c", "x y", to)
		})
	}
}

func TestAnyLastMessageKeepsALoneNodeFromLeaving(t *testing.T) {
	for where, place := range map[string]func(*testing.T, *testNode){
		"waits in its topic": func(t *testing.T, n *testNode) { n.put(t, "u", "x") },
		"waits in a paused topic": func(t *testing.T, n *testNode) {
			n.broker.FindTopic("t").Pause(true)
			n.put(t, "t", "x")
		},
		"waits in one paused channel": func(t *testing.T, n *testNode) {
			noError(t, n.republish(queue.Again{Topic: "t", Channel: "b", Messages: n.batchOf("x")}))
			n.channel(t, "t", "b").Pause(true)
		},
		"is deferred": func(t *testing.T, n *testNode) { n.put(t, "t", "x@1h") },
		"is in flight": func(t *testing.T, n *testNode) {
			n.put(t, "u", "x")
			take(subscribe(t, n.channel(t, "u", "c")))
		},
	} {
		for _, durability := range []string{"memory", "disk"} {
			runInBubble(t, where+", "+durability, func(t *testing.T) {
				n := meshOf(t, policy.Policy{"durability": durability}, with("a", "b", "c"))[0]
				n.channel(t, "a#ephemeral", "c")
				n.channel(t, "z", "c")
				place(t, n)
				d, _ := startDrainer(t, n)
				wantToStay(t, d, "a message "+where)
				if n.HoldsNothing() {
					t.Error("the node says that it holds nothing")
				}
			})
		}
	}
}

func TestFailedDrainLeavesItsMessagesToConsumers(t *testing.T) {
	for name, policies := range storages {
		runInBubble(t, name, func(t *testing.T) {
			from, to := linkedPair(t, nil)
			to.configure(fsynced)
			to.put(t, "t", "own")
			d, _ := startDrainer(t, from, to)
			for _, trouble := range []trouble{linkIsCut, targetDrains, targetStops, targetIsFull, writesFail, linkHangs} {
				from.configure(policies[0])
				from.put(t, "t", "x", "y")
				from.configure(policies[1])
				trouble.set(from, to, true)
				wantToStay(t, d, trouble.name)
				wantDelivered(t, "x y", from)
				noError(t, d.Cancel())
				trouble.set(from, to, false)
			}
		})
	}
}

func TestDrainNeedsATargetThatKeepsMessagesAsWell(t *testing.T) {
	retaining := policy.Policy{"durability": "disk", "retain": "1h"}
	for why, policies := range map[string][2]policy.Policy{
		"the target has only memory":  {onDisk, inMemory},
		"the target chooses memory":   {nil, inMemory},
		"the target would not sync":   {fsynced, onDisk},
		"the target has no journal":   {onDisk, replicated},
		"the target keeps no history": {retaining, onDisk},
	} {
		runInBubble(t, why, func(t *testing.T) {
			from, to := linkedPair(t, policies[0])
			to.configure(policies[1])
			from.put(t, "t", "x", "y")
			d, _ := startDrainer(t, from, to)
			wantToStay(t, d, why)
			wantDelivered(t, "x y", from)
			if from.broker.FindTopic("t").Retained() > 0 {
				wantToStay(t, d, why)
			}
		})
	}
}

func TestDrainedBacklogIsNotDroppedForTheTargetsMaxDepth(t *testing.T) {
	for _, durability := range []string{"memory", "disk"} {
		runInBubble(t, durability, func(t *testing.T) {
			from, to := linkedPair(t, policy.Policy{"durability": durability, "max-depth": "3", "when-full": "drop-oldest"})
			from.put(t, "t", "1", "2", "3")
			to.put(t, "t", "4", "5")
			d, _ := startDrainer(t, from, to)
			wantToLeave(t, d)
			to.put(t, "t", "6")
			wantDelivered(t, "1 2 3 4 5 6", to)
		})
	}
}

func TestNodeStaysWhileAJournalNeedsItsReplica(t *testing.T) {
	for when, countsUntilNeeded := range map[string]int32{"from the start": 0, "at the end": 1} {
		runInBubble(t, when, func(t *testing.T) {
			var counts atomic.Int32
			n := newNode(t, 1, func(o *Options) {
				o.Replicated = func() int { return int(min(counts.Add(1)-countsUntilNeeded, 1)) }
			})
			d, _ := startDrainer(t, n)
			wantToStay(t, d, "its replica is needed")
		})
	}
}

// pairWithSettledHome is like pairWithHome, but waits until the second node has recorded that it is the home. If it began
// to drain sooner, the other node would become the home without a handover.
func pairWithSettledHome(t *testing.T) (next, home *testNode) {
	next, home = pairWithHome(t, "key")
	synctest.Wait()
	return next, home
}

func TestHomeStaysUntilItHasHandedItsTopicOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next, home := pairWithSettledHome(t)
		d, _ := startDrainer(t, home, next)
		startGossip(t, home, next)
		linkIsCut.set(home, next, true)
		wantToStay(t, d, "it is the home of an empty topic")
		noError(t, d.Cancel())
		home.put(t, "t", "x", "y", "later@30s")
		noError(t, sentBack.send(home, home.batchOf("later-back@30s", "finished")))
		wantDelivered(t, "x y finished", home)
		home.put(t, "t", "z")
		noError(t, sentBack.send(home, home.batchOf("back1", "back2")))
		wantToStay(t, d, linkIsCut.name)
		linkIsCut.set(home, next, false)
		time.Sleep(recovery)
		wantToLeave(t, d)
		wantDelivered(t, "z back1 back2", next)
		time.Sleep(30 * time.Second)
		wantDelivered(t, "later later-back", next)
	})
}

func TestCancelledDrainDeliversAgainAndStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := meshOf(t, nil, with("a", "b"))[0]
		n.put(t, "t", "x", "y")
		d, _ := startDrainer(t, n)
		noError(t, d.Drain(DrainOptions{Timeout: time.Minute}))
		waitForState(t, d, Moving)
		noError(t, d.Cancel())
		wantDelivered(t, "x y", n)
	})
}

func TestDrainTakesTheOriginsOfDeadLettersAlong(t *testing.T) {
	for _, durability := range []string{"memory", "disk"} {
		runInBubble(t, durability, func(t *testing.T) {
			from, to := linkedPair(t, policy.Policy{"durability": durability})
			noError(t, deadLettered.send(from, from.batchOf("x", "y")))
			d, _ := startDrainer(t, from, to)
			wantToLeave(t, d)
			to.mesh.streams.cut.Store(true)
			to.wantLettersBack(t, "x y")
		})
	}
}

func TestDrainTakesAlongAHistoryThatItsPolicyNoLongerNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := linkedPair(t, nil)
		from.configure(policy.Policy{"retain": "1h", "replicas": "3"})
		from.lead(t, false) // only the owner of a journal may end a retention that comes from a file
		from.put(t, "t", "x", "y")
		wantDelivered(t, "x y", from)
		from.configure(nil)
		d, _ := startDrainer(t, from, to)
		wantToStay(t, d, "the target keeps no history")
		to.configure(policy.Policy{"retain": "1h"})
		wantToLeave(t, d)
		if got := to.history(t, "t"); !slices.Equal(got, []string{"x", "y"}) {
			t.Errorf("got the history %q, want x and y", got)
		}
		wantDelivered(t, "", to)
	})
}

func TestNothingIsPassedOnToASidecarOrADrainingNode(t *testing.T) {
	for why, mark := range map[string]func(*registry.Registry){
		"the only target is a sidecar": func(r *registry.Registry) {
			r.SetNode(registry.Node{Name: "2", BroadcastAddress: "127.0.0.1", TCPPort: 2, Relays: true, Sidecar: true})
		},
		"the only target begins to drain": func(r *registry.Registry) { r.SetDraining(true) },
	} {
		runInBubble(t, why, func(t *testing.T) {
			from, to := linkedPair(t, nil)
			mark(to.registry)
			from.put(t, "t", "x")
			d, _ := startDrainer(t, from, to)
			wantToStay(t, d, why)
			from.wantFailure(t, why, ofClients...)
		})
	}
}

func TestDrainAsksForTheSafetyOfItsPolicyForMessagesStillInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := linkedPair(t, nil)
		from.put(t, "t", "x", "y")
		from.configure(replicated) // it has no journal for them
		d, _ := startDrainer(t, from, to)
		wantToStay(t, d, "the target has only memory")
	})
}

func TestTopicThatCannotMoveHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := linkedPair(t, onDisk)
		to.o.MaxMsgSize = 1
		from.put(t, "t", "x", "too-long")
		setPolicy(t, from, to, "u", policy.Policy{"durability": "memory"})
		from.put(t, "u", "y")
		d, _ := startDrainer(t, from, to)
		wantToStay(t, d, "a message is too big for the target")
		to.wantContents(t, "u 1")
		wantDelivered(t, "x too-long", from)
	})
}

func TestLoneHomeLeavesOnlyWithoutMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := meshOf(t, policy.Policy{"key": "body"}, with("a", "b"))[0]
		n.put(t, "t", "x")
		d, _ := startDrainer(t, n)
		wantToStay(t, d, "it has a message")
		wantDelivered(t, "x", n)
		wantToLeave(t, d)
	})
}

func TestHomeStaysWhileAHandoverInDoubtHidesItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next, home := pairWithSettledHome(t)
		home.put(t, "t", "x", "y")
		d, streams := startDrainer(t, home, next)
		startGossip(t, home, next)
		streams.before = func(string) error {
			if home.homes.Hides() && !streams.swallows.Swap(true) {
				next.registry.SetDraining(true) // no successor is left
			}
			return nil
		}
		wantToStay(t, d, "a handover hides its messages")
	})
}
