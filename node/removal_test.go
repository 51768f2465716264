package node

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// These tests show what an empty, a delete and the sweeps for idle queues must spare.

func TestEmptyDropsOnlyWhatItNames(t *testing.T) {
	for _, through := range []string{"its only node", "its home", "another node"} {
		runInBubble(t, through, func(t *testing.T) {
			asked, holder := pairWithHome(t, "key")
			switch through {
			case "its only node":
				holder = meshOf(t, nil, with("a", "b"))[0]
				asked = holder
			case "its home":
				asked = holder
			}
			asked.put(t, "t", "x", "y")
			synctest.Wait()
			holder.broker.FindTopic("t").Pause(true)
			asked.put(t, "t", "paused")
			if err := asked.Empty(t.Context(), "t", "unknown"); !errors.Is(err, queue.ErrChannelNotFound) {
				t.Errorf("got %v for an unknown channel, want %v", err, queue.ErrChannelNotFound)
			}
			noError(t, asked.Empty(t.Context(), "t", "a"))
			holder.wantContents(t, "t 1", "t:b 2+0")
			noError(t, asked.Empty(t.Context(), "t", ""))
			holder.wantContents(t, "t:b 2+0")
		})
	}
}

func TestEmptyThatIsLocalOrFailsSparesTheHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home := pairWithHome(t, "key")
		away.put(t, "t", "x", "y")
		noError(t, away.Empty(Alone(t.Context()), "t", "a"))
		linkIsCut.set(away, home, true)
		if away.Empty(t.Context(), "t", "a") == nil {
			t.Error("an empty is confirmed that has not reached the home")
		}
		linkIsCut.set(away, home, false)
		noError(t, away.DeleteTopic(Alone(t.Context()), "t"))
		if err := away.Empty(Alone(t.Context()), "t", "a"); !errors.Is(err, queue.ErrTopicNotFound) {
			t.Errorf("got %v, want %v", err, queue.ErrTopicNotFound)
		}
		wantDelivered(t, "x y", home)
	})
}

func TestLocalDeleteSparesTheJournalOfAnotherNode(t *testing.T) {
	for _, what := range []string{"topic", "channel"} {
		runInBubble(t, what, func(t *testing.T) {
			n, _ := pairWithChannels(t, replicated, "a", "b")
			n.lead(t, false)
			n.put(t, "t", "x", "y")
			noError(t, sentBack.send(n, n.batchOf("back")))
			if what == "topic" {
				noError(t, n.DeleteTopic(Alone(t.Context()), "t"))
			} else {
				n.deleteAlone(t, "b")
			}
			wantDelivered(t, "x y back", n)
		})
	}
}

func TestTopicThatIsTakenOffANodeReturnsWithItsChannels(t *testing.T) {
	for _, tombstoned := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := meshOf(t, nil, with("a", "b"))[0]
			ctx := KeepChannelNames(Alone(t.Context()))
			if tombstoned {
				noError(t, n.Lookup().Tombstone("t", "127.0.0.1:0"))
				ctx = t.Context()
			}
			noError(t, n.DeleteTopic(ctx, "t"))
			n.put(t, "t", "x")
			wantDelivered(t, "x", n)
		})
	}
}

func TestDeleteOnANodeThatAStockLookupHidesSparesTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hidden, other := newNode(t, 1, func(o *Options) {
			o.Tombstoned = func(context.Context, string) bool { return true }
		}), newNode(t, 2)
		hidden.put(t, "t", "goes")
		other.put(t, "t", "stays")
		link(t, hidden, other)
		noError(t, hidden.DeleteTopic(t.Context(), "t"))
		other.wantAfterGossip(t, hidden, "t 1")
	})
}

func TestNewQueueDoesNotInheritThePauseOfOneThatIsGone(t *testing.T) {
	for _, topic := range []string{"t", "t#ephemeral"} {
		runInBubble(t, topic, func(t *testing.T) {
			n := newNode(t, 1)
			for _, channel := range []string{"a", "b", "c"} {
				n.channel(t, topic, channel)
				noError(t, n.PauseChannel(t.Context(), topic, channel, channel != "a"))
			}
			noError(t, n.PauseTopic(t.Context(), topic, true))
			if topic == "t" {
				noError(t, n.DeleteTopic(Alone(t.Context()), topic))
			} else {
				noError(t, n.broker.DeleteTopic(topic)) // as when its last consumer leaves
			}
			synctest.Wait()
			n.channel(t, topic, "b")
			noError(t, n.CreateChannel(t.Context(), topic, "c"))
			n.put(t, topic, "x")
			wantInChannel(t, topic, "b", "x", n)
			wantInChannel(t, topic, "c", "x", n)
		})
	}
}

// idleLimit is the time after which the tests below delete an unused queue.
const idleLimit = 10 * time.Second

func TestOnlyATopicThatStaysIdleIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		setPolicy(t, n, n, "t*", policy.Policy{"idle-delete": idleLimit.String()})
		background(t, n.RunIdle)
		for _, topic := range []string{"no-policy", "t-deferred", "t-idle", "t-used", "t-waiting"} {
			n.channel(t, topic, "c")
		}
		n.put(t, "t-waiting", "x")
		n.put(t, "t-deferred", "x@1h")
		for range 4 {
			time.Sleep(idleLimit/2 + time.Millisecond)
			noError(t, n.intents.Local.Find("t-used", "c"))
			n.put(t, "t-used", "x")
			wantInChannel(t, "t-used", "c", "x", n)
		}
		noError(t, n.intents.Local.Find("no-policy", "c"))
		n.wantContents(t, "t-deferred:c 0+1", "t-waiting:c 1+0")
		if n.broker.FindTopic("t-idle") != nil {
			t.Error("the idle topic is still there")
		}
	})
}

func (n *testNode) deleteIdleChannelAfter(limit time.Duration) {
	n.SetFilePolicies([]policy.Rule{{Pattern: "t:a", Policy: policy.Policy{"channel-idle-delete": limit.String()}, Source: policy.File}})
}

func TestIdleChannelIsDeletedOnlyIfEveryNodeAgrees(t *testing.T) {
	// Each event comes shortly before the limit. The first node is the one that would delete the channel.
	for event, happen := range map[string]func(t *testing.T, first, other *testNode){
		"nothing":                   func(*testing.T, *testNode, *testNode) {},
		"a consumer comes":          func(t *testing.T, first, _ *testNode) { subscribe(t, first.channel(t, "t", "a")).SetReady(0) },
		"one comes elsewhere":       func(t *testing.T, _, other *testNode) { subscribe(t, other.channel(t, "t", "a")).SetReady(0) },
		"one comes and goes":        func(t *testing.T, first, _ *testNode) { first.visit(t, "a", queue.Terms{}) },
		"one does so elsewhere":     func(t *testing.T, _, other *testNode) { other.visit(t, "a", queue.Terms{}) },
		"the other node stops":      func(_ *testing.T, _, other *testNode) { other.broker.Refuse(queue.ErrExiting) },
		"it drops the policy":       func(_ *testing.T, _, other *testNode) { other.configure(nil) },
		"a third node falls silent": func(_ *testing.T, first, _ *testNode) { first.silent.set(errors.New("cut off")) },
		"the limit is lowered": func(_ *testing.T, first, other *testNode) {
			first.deleteIdleChannelAfter(idleLimit - time.Second)
			other.deleteIdleChannelAfter(idleLimit - time.Second)
		},
		"a node loses the topic": func(t *testing.T, _, other *testNode) { noError(t, other.DeleteTopic(Alone(t.Context()), "t")) },
		"one comes and goes as its node is asked": func(t *testing.T, _, other *testNode) {
			other.mesh.beforeCall.set(func(kind string) {
				if kind == "idle-channel" {
					time.Sleep(time.Millisecond) // its own count comes first
					other.visit(t, "a", queue.Terms{})
				}
			})
		},
	} {
		runInBubble(t, event, func(t *testing.T) {
			first, other := pairWithChannels(t, nil, "a", "b")
			for _, n := range []*testNode{first, other} {
				n.deleteIdleChannelAfter(idleLimit)
				background(t, func(ctx context.Context) error {
					n.IdleChannels.Run(ctx, func(context.Context, api.QueueName, api.Dropped) {})
					return nil
				})
			}
			first.put(t, "t", "x")
			time.Sleep(idleLimit*8/10 + time.Millisecond)
			happen(t, first, other)
			time.Sleep(idleLimit * 8 / 10)
			if event == "nothing" {
				first.wantContents(t, "t:b 1+0")
			} else {
				first.wantContents(t, "t:a 1+0", "t:b 1+0")
			}
		})
	}
}

func TestNothingGoesToANodeThatCannotBeToldOfADelete(t *testing.T) {
	for _, way := range []string{"home", "memory", "disk"} {
		runInBubble(t, way, func(t *testing.T) {
			from, to := newNode(t, 1), newNode(t, 2)
			d, _ := startDrainer(t, from, to)
			p := policy.Policy{"durability": way}
			if way == "home" {
				p = policy.Policy{"key": "body", "home": "2"}
			}
			to.reach(from)
			setPolicy(t, from, to, "t", p)
			from.channel(t, "t", "c")
			to.channel(t, "t", "c")
			from.put(t, "t", "old")
			from.resetUnseenBy(t, to, "channel")
			from.neighbour.set(nil) // its calls are acknowledged, and have no effect
			const why = "the target has yet to apply a delete"
			if way == "home" {
				from.wantFailure(t, why, pipelined, published, movedByUser)
				return
			}
			from.put(t, "t", "x", "y")
			wantToStay(t, d, why)
			from.silent.set(errors.New("cut off"))
			from.mesh.hung.set(to.registry.ID())
			wantToStay(t, d, why)
			from.wantFailure(t, why, ofClients...)
			wantInChannel(t, "t", "c", "x y", from)
		})
	}
}

func TestPipelinedPublishOutlivesADeleteThatItsHomeHasMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "body"})
		away.put(t, "t", "old")
		synctest.Wait()
		syncRegistries(t, away, home)
		noError(t, away.DeleteTopic(t.Context(), "t"))
		noError(t, away.CreateTopic(t.Context(), "t"))
		away.neighbour.set(home)
		noError(t, pipelined.send(away, away.batchOf("x", "y")))
		home.wantAfterGossip(t, away, "t 2")
	})
}

func TestChannelThatIsUsedAgainGetsPassedOnMessages(t *testing.T) {
	for _, way := range []string{"forwarded", "memory", "disk"} {
		runInBubble(t, way, func(t *testing.T) {
			from, to := linkedPair(t, map[string]policy.Policy{"disk": onDisk}[way])
			to.channel(t, "t", "a")
			noError(t, from.DeleteChannel(t.Context(), "t", "b"))
			d, _ := startDrainer(t, from, to)
			from.channel(t, "t", "b")
			synctest.Wait()
			if way == "forwarded" {
				from.broker.Refuse(queue.ErrDraining)
			}
			from.put(t, "t", "x", "y")
			wantToLeave(t, d)
			to.wantAfterGossip(t, from, "t:a 2+0", "t:b 2+0")
		})
	}
}

func TestRepeatedLocalDeleteSparesOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, other := pairWithChannels(t, nil, "a", "b")
		other.put(t, "t", "x")
		for _, want := range [][]error{{nil, queue.ErrChannelNotFound, nil}, slices.Repeat([]error{queue.ErrTopicNotFound}, 3)} {
			ctx := Alone(t.Context())
			wantResults(t, []error{n.DeleteChannel(ctx, "t", "a"), n.DeleteChannel(ctx, "t", "a"), n.DeleteTopic(ctx, "t")}, want...)
		}
		other.wantAfterGossip(t, n, "t:a 1+0", "t:b 1+0")
	})
}

func TestPauseAndResumeFailUnlessTheyAreOnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := meshOf(t, nil, with("a"))[0]
		for _, paused := range []bool{true, false} {
			noError(t, n.PauseChannel(t.Context(), "t", "a", paused))
		}
		n.disk.failsWrites.Store(true)
		for _, paused := range []bool{true, false} {
			if n.PauseChannel(t.Context(), "t", "a", paused) == nil {
				t.Errorf("paused=%t is confirmed although a crash would undo it", paused)
			}
		}
	})
}
