package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// holder describes a node for meshOf.
type holder struct {
	// channels are those of the topic t. Without any, the node lacks the topic.
	channels []string

	noRelay bool
}

func with(channels ...string) holder { return holder{channels: channels} }

func (h holder) withoutRelay() holder { return holder{h.channels, true} }

// meshOf returns nodes that know each other, of which the first reaches the others.
func meshOf(t *testing.T, p policy.Policy, holders ...holder) (all []*testNode) {
	t.Helper()
	for i, h := range holders {
		n := newNode(t, 1+i, func(o *Options) {
			if !h.noRelay {
				o.Relay = &RelayOptions{}
			}
		})
		n.registry.SetNode(registry.Node{Name: fmt.Sprint(1 + i), BroadcastAddress: "127.0.0.1", TCPPort: 1 + i, Relays: !h.noRelay})
		n.configure(p)
		for _, channel := range h.channels {
			n.channel(t, "t", channel)
		}
		all = append(all, n)
	}
	synctest.Wait()
	syncRegistries(t, all...)
	all[0].reach(all[1:]...)
	return all
}

// runInBubble runs a subtest on virtual time.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

var noRelay = policy.Policy{"relay": "false"}

func TestForwardedPublishReachesEveryChannelOfItsNode(t *testing.T) {
	for name, target := range map[string]holder{"with the topic": with("a"), "without the topic": {}} {
		for _, durability := range []string{"memory", "disk"} {
			runInBubble(t, name+", "+durability, func(t *testing.T) {
				all := meshOf(t, policy.Policy{"durability": durability}, with("a", "b"), target)
				all[0].channel(t, "t", "c") // gossip has not brought this one
				all[0].channel(t, "t", "tail#ephemeral")
				all[0].broker.Refuse(queue.ErrDraining)
				all[0].put(t, "t", "x", "y@1m")
				all[1].wantContents(t, "t:a 1+1", "t:b 1+1", "t:c 1+1")
			})
		}
	}
}

func TestNodeThatHasAllChannelsIsPreferred(t *testing.T) {
	for complete := 1; complete <= 3; complete++ {
		synctest.Test(t, func(t *testing.T) {
			holders := []holder{with("a", "b"), with("a"), with("a"), with("a")}
			holders[complete] = holders[0]
			all := meshOf(t, nil, holders...)
			all[0].broker.Refuse(queue.ErrDraining)
			all[0].put(t, "t", "x")
			all[complete].wantContents(t, "t:a 1+0", "t:b 1+0")
		})
	}
}

func TestPublishCreatesNoChannelThatNobodyWouldRead(t *testing.T) {
	for name, c := range map[string]struct {
		policy   policy.Policy
		from, to holder
		consumer queue.Terms
		reason   error // a drain if nil
	}{
		"the topic has no relay":       {policy: noRelay, from: with("a", "b"), to: with("a")},
		"nor has the target the topic": {policy: noRelay, from: with("a", "b"), reason: journal.ErrFull},
		"this node has no relay":       {from: with("a", "b").withoutRelay(), to: with("a")},
		"the target has no relay":      {from: with("a", "b"), to: with("a").withoutRelay()},
		"a later channel takes none":   {from: with("a", "b"), consumer: queue.Terms{NoRelay: true}, reason: journal.ErrFull},
		"the consumer takes no relay":  {from: with("a", "b"), to: with("a"), consumer: queue.Terms{NoRelay: true}},
	} {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, c.policy, c.from, c.to)
			from, to := all[0], all[1]
			from.neighbour.set(to)
			_, err := from.channel(t, "t", "b").Subscribe(nopConsumer{}, c.consumer)
			noError(t, err)
			reason := cmp.Or(c.reason, queue.ErrDraining)
			from.broker.Refuse(reason)
			if err := from.publish("refused"); !errors.Is(err, reason) {
				t.Errorf("got %v, want this node's own error", err)
			}
			if got := from.Intake.Refusals(t.Context()); len(got) != 1 || !got[0].Now {
				t.Errorf("got the refusals %+v, want one that lasts", got)
			}
			if to.intents.Local.Find("t", "b") == nil {
				t.Error("the target has got the channel")
			}

			to.channel(t, "t", "b")
			wantChannels(t, from, to, "a", "b")
			from.put(t, "t", "taken")
			to.wantContents(t, "t:a 1+0", "t:b 1+0")
			if got := from.Intake.Refusals(t.Context()); len(got) > 0 {
				t.Errorf("got the refusals %+v, although the target has all channels", got)
			}
		})
	}
}

func TestDrainForwardsToANodeWithoutTheTopicAlsoWithoutTheRelay(t *testing.T) {
	for name, c := range map[string]struct {
		policy    policy.Policy
		from, to  holder
		forwarder bool
	}{
		"the topic has no relay":  {policy: noRelay, from: with("a", "b")},
		"this node has no relay":  {from: with("a", "b").withoutRelay()},
		"the target has no relay": {from: with("a", "b"), to: holder{}.withoutRelay()},
		"a forwarder reads":       {from: with("a", "b"), forwarder: true},
	} {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, c.policy, c.from, c.to)
			from, to := all[0], all[1]
			from.neighbour.set(to)
			if c.forwarder {
				from.forwarder(t)
			}
			from.broker.Refuse(queue.ErrDraining)
			if got := from.Intake.Refusals(t.Context()); len(got) > 0 {
				t.Errorf("got the refusals %+v, want none", got)
			}
			from.put(t, "t", "x")
			to.wantContents(t, "t:a 1+0", "t:b 1+0")
		})
	}
}

func TestCancelledDrainLetsNoLaterStopSpreadAChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, nil, with("a"), holder{})
		all[0].broker.Refuse(queue.ErrDraining)
		all[0].put(t, "t", "x")
		all[0].broker.Refuse(nil)
		time.Sleep(time.Minute)
		syncRegistries(t, all...)
		all[0].channel(t, "t", "b")
		all[0].beginStop(t)
		all[0].wantExiting(t, "t")
	})
}

func TestDrainedBacklogOfAPausedTopicReachesEveryChannel(t *testing.T) {
	for name, p := range map[string]policy.Policy{"plain": nil, "memory": inMemory, "no relay": noRelay, "durable": {"durability": "disk"}} {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, p, with("a", "b", "c"), with("a"))
			all[0].broker.FindTopic("t").Pause(true)
			all[0].put(t, "t", "x", "y")
			d, _ := startDrainer(t, all...)
			noError(t, d.Drain(quickDrain))
			waitForState(t, d, Drained)
			all[1].wantContents(t, "t:a 2+0", "t:b 2+0", "t:c 2+0")
		})
	}
}

func TestPassedOnMessagesBringNoDeletedChannelBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, inMemory, with("a", "b"), with("a"))
		from, to := all[0], all[1]
		from.broker.FindTopic("t").Pause(true)
		from.put(t, "t", "backlog")
		d, _ := startDrainer(t, all...)
		noError(t, to.DeleteChannel(t.Context(), "t", "b")) // the other node does not hear of it yet
		noError(t, d.Drain(quickDrain))
		waitForState(t, d, Moving)
		if err := from.publish("refused"); err == nil {
			t.Error("a publish was acknowledged that reaches only one of its node's channels")
		}
		syncRegistries(t, all...)
		waitForState(t, d, Drained)
		to.wantContents(t, "t:a 1+0")
		if got := to.channels("t"); !slices.Equal(got, []string{"a"}) {
			t.Errorf("got the channels %q, want only a", got)
		}
	})
}

func TestBacklogOfTheTargetReachesAllChannelsThatItGets(t *testing.T) {
	for name, c := range map[string]struct {
		policy policy.Policy
		drains bool
	}{"a forward": {}, "a forward to memory": {policy: inMemory}, "a drain": {drains: true}, "a drain to memory": {inMemory, true}} {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, c.policy, holder{}, holder{})
			from, to := all[0], all[1]
			to.neighbour.set(from)
			to.put(t, "t", "waits", "too")
			from.channel(t, "t", "a")
			from.channel(t, "t", "b")
			from.mesh.streams.before = func(string) error { time.Sleep(time.Millisecond); return nil }
			if c.drains {
				from.put(t, "t", "x")
				d, _ := startDrainer(t, all...)
				noError(t, d.Drain(quickDrain))
				waitForState(t, d, Drained)
			} else {
				from.broker.Refuse(queue.ErrDraining)
				from.put(t, "t", "x")
			}
			synctest.Wait()
			to.wantContents(t, "t:a 3+0", "t:b 3+0")
		})
	}
}
