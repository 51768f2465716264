package node

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// resetUnseenBy deletes the topic t, or its channel c, and creates both again. The other node learns
// of that only if this one calls it later, because test nodes do not gossip.
func (n *testNode) resetUnseenBy(t *testing.T, other *testNode, what string) {
	t.Helper()
	synctest.Wait()
	syncRegistries(t, n, other)
	if what == "topic" {
		must(t, n.DeleteTopic(t.Context(), "t"))
		must(t, n.CreateTopic(t.Context(), "t"))
	} else {
		must(t, n.DeleteChannel(t.Context(), "t", "c"))
	}
	n.channel(t, "t", "c")
	n.neighbour.set(other)
	other.neighbour.set(n)
}

func (n *testNode) wantAfterGossip(t *testing.T, from *testNode, want ...string) {
	t.Helper()
	syncRegistries(t, n, from)
	synctest.Wait()
	if got := n.contents(); !slices.Equal(got, want) {
		t.Errorf("the node has %q, want %q", got, want)
	}
}

func TestHomeAppliesAMissedDeleteBeforeTheNextPublish(t *testing.T) {
	for _, what := range []string{"topic", "channel"} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				away, home, _ := awayAndHome(t, policy.Policy{"key": "topic"})
				away.channel(t, "t", "c")
				away.put(t, "t", "old", "older")
				away.resetUnseenBy(t, home, what)
				began := time.Now()
				must(t, away.publish("new"))
				if waited := time.Since(began); waited > 0 {
					t.Errorf("the publish has waited for a timer of %v", waited)
				}
				home.wantAfterGossip(t, away, "t:c 1+0")
			})
		})
	}
}

func TestDrainLosesNothingToADeleteThatItsTargetHasMissed(t *testing.T) {
	for _, durability := range []string{"memory", "disk"} {
		for _, what := range []string{"topic", "channel"} {
			t.Run(durability+"/"+what, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					a, b := newNode(t, 1), newNode(t, 2)
					for _, n := range []*testNode{a, b} {
						n.configure(policy.Policy{"durability": durability})
						n.channel(t, "t", "c")
						n.put(t, "t", "old", "older")
					}
					d, _ := startDrainer(t, a, b)
					a.resetUnseenBy(t, b, what)
					a.put(t, "t", "new")
					must(t, d.Drain(quickDrain))
					waitForState(t, d, Drained)
					b.wantAfterGossip(t, a, "t:c 1+0")
				})
			})
		}
	}
}

func TestQueuesThatADrainCreatesGoWithADeleteOnItsWay(t *testing.T) {
	for _, durability := range []string{"memory", "disk"} {
		t.Run(durability, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, deleter := newNode(t, 1), newNode(t, 2), newNode(t, 3)
				a.configure(policy.Policy{"durability": durability})
				b.configure(policy.Policy{"durability": durability})
				a.channel(t, "t", "c")
				a.put(t, "t", "old")
				synctest.Wait()
				d, _ := startDrainer(t, a, b)
				syncRegistries(t, a, deleter)
				must(t, deleter.DeleteChannel(t.Context(), "t", "c"))
				must(t, d.Drain(quickDrain))
				waitForState(t, d, Drained)
				b.wantAfterGossip(t, deleter)
				if got := b.channels("t"); len(got) > 0 {
					t.Errorf("the target keeps the channels %q", got)
				}
			})
		})
	}
}

func TestDrainedBatchOfADeletedQueueStaysOutOfItsSuccessor(t *testing.T) {
	for _, what := range []string{"topic", "channel"} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newNode(t, 1), newNode(t, 2)
			a.reach(b)
			a.channel(t, "t", "c")
			move := a.sender.Mover(t.Context(), transfer.Batch{Topic: "t", Channel: "c"}, time.Now())
			a.resetUnseenBy(t, b, what)
			move([]message.Message{{ID: 1, Body: "old"}})
			b.wantAfterGossip(t, a)
		})
	}
}

func TestPublishersWaitForADeleteThatTheirNodeIsToldOf(t *testing.T) {
	keepsItsTopic := entrance{"on an old connection", func(n *testNode, batch []message.Message) error {
		if err := n.Publish(n.broker.FindTopic("t"), batch); !errors.Is(err, queue.ErrExiting) {
			return err
		}
		return published.send(n, batch)
	}}
	for _, way := range append([]entrance{keepsItsTopic, forwardedInGroup}, ofClients...) {
		t.Run(way.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, stalled := newNode(t, 1), newNode(t, 2)
				stalled.configure(onDisk)
				stalled.channel(t, "t", "c")
				stalled.put(t, "t", "old", "older")
				synctest.Wait()
				syncRegistries(t, a, stalled)
				must(t, a.DeleteTopic(t.Context(), "t"))

				stalled.intents.Local.Applying.Lock() // an earlier change waits for the disk
				time.AfterFunc(time.Minute, stalled.intents.Local.Applying.Unlock)
				syncRegistries(t, a, stalled)
				go func() { _ = stalled.intents.Obey(t.Context(), "t") }()
				synctest.Wait()
				began := time.Now()
				if stalled.put(t, "other", "x"); time.Since(began) > 0 {
					t.Errorf("the publisher of another topic has waited for %v", time.Since(began))
				}
				must(t, way.send(stalled, []message.Message{{Body: "new"}}))

				time.Sleep(2 * time.Minute)
				if topic := stalled.broker.FindTopic("t"); topic == nil || topic.Holding() != 1 {
					t.Errorf("the node has %q, want the new message alone", stalled.contents())
				}
			})
		})
	}
}
