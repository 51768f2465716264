package server

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// afterOutage creates the channels audit and billing of orders at node 1, stops node 2, calls meanwhile, and stops
// node 1. It returns node 2, which never had the topic and is the only one back.
func afterOutage(t *testing.T, m virtualMesh, policy string, meanwhile func(author virtualNode)) virtualNode {
	author, other := m.start(1), m.start(2)
	author.mustPost("/policy/set?pattern=orders", policy)
	author.createForMesh("audit")
	author.createForMesh("billing")
	time.Sleep(time.Second)
	other.stop()
	meanwhile(author)
	time.Sleep(time.Second)
	author.stop()
	other = m.start(2)
	if other.broker.FindTopic("orders") != nil {
		t.Fatal("the node has the topic already")
	}
	return other
}

func (n virtualNode) createForMesh(channel string) {
	n.t.Helper()
	noError(n.t, n.node.Lookup().CreateChannel(n.t.Context(), "orders", channel))
}

// noChannel is the depth of a channel that a node lacks.
const noChannel = -1

func (n virtualNode) wantDepths(want map[string]int64) {
	n.t.Helper()
	time.Sleep(time.Second)
	for channel, depth := range want {
		if got := n.depth("orders", channel); got != depth {
			n.t.Errorf("the channel %q has the depth %d, want %d", channel, got, depth)
		}
	}
}

func forEachStorage(t *testing.T, test func(t *testing.T, m virtualMesh, policy string)) {
	for _, durability := range []string{"memory", "fsync"} {
		t.Run(durability, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) { test(t, m, `{"durability":"`+durability+`"}`) })
		})
	}
}

func TestFirstNodeAfterAnOutageGivesItsBacklogToAllCreatedChannels(t *testing.T) {
	forEachStorage(t, func(t *testing.T, m virtualMesh, policy string) {
		n := afterOutage(t, m, policy, func(virtualNode) {})
		n.mustPost("/pub?topic=orders", "before any channel")
		n.stop()
		n = m.start(2)
		n.mustPost("/channel/create?topic=orders&channel=audit", "")
		n.mustPost("/pub?topic=orders", "after one")
		n.wantDepths(map[string]int64{"audit": 2, "billing": 2})
		m.start(1)
		n.wantDepths(map[string]int64{"audit": 2, "billing": 2})
	})
}

func TestTopicWithoutChannelsAfterAnOutageKeepsItsMessagesForNewerChannelsToo(t *testing.T) {
	forEachStorage(t, func(t *testing.T, m virtualMesh, policy string) {
		n := afterOutage(t, m, policy, func(author virtualNode) { author.createForMesh("newer") })
		n.mustPost("/pub?topic=orders", "x")
		n.mustPost("/channel/create?topic=orders&channel=tail012345%23ephemeral", "")
		m.start(1)
		n.wantDepths(map[string]int64{"audit": 1, "billing": 1, "newer": 1})
	})
}

// afterMissedDelete is like afterOutage, but node 1 deletes billing before it calls meanwhile. The returned node has
// the topic without channels, and its next stamps are newer than that delete.
func afterMissedDelete(t *testing.T, m virtualMesh, policy string, meanwhile func(author virtualNode)) virtualNode {
	n := afterOutage(t, m, policy, func(author virtualNode) {
		author.mustPost("/channel/delete?topic=orders&channel=billing&scope=mesh", "")
		meanwhile(author)
	})
	n.passMissedStamps()
	n.mustPost("/pub?topic=orders", "x")
	return n
}

func (n virtualNode) subscribe(channel string) *testkit.Client {
	conn, err := n.host.Dial(n.t.Context(), n.opts.TCPAddress)
	noError(n.t, err)
	consumer := testkit.NewClient(n.t, conn)
	consumer.Sendf("  V2SUB orders %s\n", channel)
	consumer.Answer()
	return consumer
}

func TestChannelThatWasDeletedDuringAnOutageStaysDeleted(t *testing.T) {
	forEachStorage(t, func(t *testing.T, m virtualMesh, policy string) {
		n := afterMissedDelete(t, m, policy, func(virtualNode) {})
		n.subscribe("audit").Close()
		n.stop()
		n = m.start(2)
		n.wantDepths(map[string]int64{"audit": 1, "billing": 1})
		author := m.start(1)
		n.wantDepths(map[string]int64{"audit": 1, "billing": noChannel})
		if author.registry.Lookups.Known("orders", "billing") {
			t.Error("lookups list the channel")
		}
	})
}

func TestCachedChannelSurvivesItsDeleteIfSomebodyWantsItAgain(t *testing.T) {
	nothing := func(virtualNode) {}
	for name, afterDelete := range map[string]func(t *testing.T, m virtualMesh, policy string) virtualNode{
		"it is created for the mesh": func(t *testing.T, m virtualMesh, policy string) virtualNode {
			n := afterMissedDelete(t, m, policy, func(author virtualNode) { author.createForMesh("billing") })
			n.subscribe("audit").Close()
			return n
		},
		"it is created on the node": func(t *testing.T, m virtualMesh, policy string) virtualNode {
			n := afterMissedDelete(t, m, policy, nothing)
			n.subscribe("tail012345#ephemeral").Close()
			n.mustPost("/channel/create?topic=orders&channel=billing", "")
			return n
		},
		"it is created on the node once it is provisional": func(t *testing.T, m virtualMesh, policy string) virtualNode {
			n := afterMissedDelete(t, m, policy, nothing)
			n.subscribe("audit").Close()
			n.mustPost("/channel/create?topic=orders&channel=billing", "")
			return n
		},
		"it had a consumer before another restart": func(t *testing.T, m virtualMesh, policy string) virtualNode {
			n := afterMissedDelete(t, m, policy, nothing)
			n.subscribe("audit").Close()
			n.subscribe("billing").Close()
			time.Sleep(time.Second)
			n.stop()
			return m.start(2)
		},
		"it had a consumer without the relay": func(t *testing.T, m virtualMesh, policy string) virtualNode {
			n := afterMissedDelete(t, m, strings.Replace(policy, "{", `{"relay":"false",`, 1), nothing)
			n.subscribe("audit").Close()
			n.subscribe("billing").Close()
			return n
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachStorage(t, func(t *testing.T, m virtualMesh, policy string) {
				n := afterDelete(t, m, policy)
				m.start(1)
				n.wantDepths(map[string]int64{"audit": 1, "billing": 1})
			})
		})
	}
}

func TestProvisionalChannelsKeepNoMessageFromANewerChannel(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := afterOutage(t, m, `{"durability":"memory"}`, func(author virtualNode) { author.createForMesh("newer") })
		consumer := n.subscribe("brief#ephemeral")
		n.mustPost("/pub?topic=orders", "beside a consumer")
		n.wantDepths(map[string]int64{"audit": 1, "billing": 1})
		consumer.Close()
		time.Sleep(time.Second)
		n.stop()
		n = m.start(2)
		n.mustPost("/pub?topic=orders", "after it")
		n.wantDepths(map[string]int64{"": 1, "audit": 1})
		m.start(1)
		n.wantDepths(map[string]int64{"audit": 2, "billing": 2, "newer": 1})
	})
}

func TestConfirmedAndNewerChannelsGetTheMessagesThatWaitedForThem(t *testing.T) {
	forEachStorage(t, func(t *testing.T, m virtualMesh, policy string) {
		n := afterOutage(t, m, policy, func(author virtualNode) { author.createForMesh("newer") })
		n.subscribe("brief").Close()
		n.mustPost("/channel/delete?topic=orders&channel=brief&scope=local", "")
		n.mustPost("/pub?topic=orders", "x")
		m.start(1)
		n.wantDepths(map[string]int64{"audit": 1, "billing": 1, "newer": 1})
	})
}

func TestAdoptedChannelIsListedAtOnce(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := afterOutage(t, m, `{"durability":"memory"}`, func(virtualNode) {})
		n.subscribe("audit").Close()
		time.Sleep(time.Second)
		_, err := n.broker.FindTopic("orders").Channel("billing") // as a send-back does, without a consumer
		noError(t, err)
		if time.Sleep(time.Second); !n.registry.Lookups.Known("orders", "billing") {
			t.Error("lookups do not list the channel")
		}
	})
}

func TestDeleteOfAProvisionalChannelHoldsForTheMesh(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := afterOutage(t, m, `{"durability":"memory"}`, func(virtualNode) {})
		n.subscribe("audit").Close()
		n.mustPost("/channel/delete?topic=orders&channel=billing&scope=mesh", "")
		m.start(1)
		n.wantDepths(map[string]int64{"audit": 0, "billing": noChannel})
	})
}

func TestDeletedChannelDoesNotSpreadAmongNodesThatHaveMissedItsDelete(t *testing.T) {
	for _, policy := range []string{`{"durability":"memory"}`, `{"replicas":3}`, `{"key":"body","home":"n3"}`} {
		for _, thirdHasCache := range []bool{false, true} {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				second, third := twoMissADelete(m, policy, thirdHasCache)
				second.subscribe("audit").Close()
				time.Sleep(10 * time.Second)
				second.mustPost("/pub?topic=orders", "x")
				third.mustPost("/pub?topic=orders", "y")
				time.Sleep(10 * time.Second)
				author := m.start(1)
				author.mustPost("/pub?topic=orders", "z")
				for _, n := range []virtualNode{author, second, third} {
					n.wantDepths(map[string]int64{"billing": noChannel})
				}
				if author.registry.Lookups.Known("orders", "billing") {
					t.Errorf("with %s, lookups list the channel", policy)
				}
			})
		}
	}
}

// twoMissADelete returns the nodes 2 and 3 after an outage, in which node 1 has deleted billing and is still down. Node 3
// has also missed the creates, unless it is to have them in its cache.
func twoMissADelete(m virtualMesh, policy string, thirdHasCache bool) (second, third virtualNode) {
	author, second, third := m.start(1), m.start(2), m.start(3)
	author.mustPost("/policy/set?pattern=orders", policy)
	time.Sleep(10 * time.Second)
	if !thirdHasCache {
		third.stop()
	}
	author.createForMesh("audit")
	author.createForMesh("billing")
	time.Sleep(time.Second)
	deleteWhileDown(author, second, third)
	second = m.start(2)
	third = m.start(3, func(o *Options) { o.GossipSeeds = []string{second.opts.GossipAddress} })
	second.passMissedStamps()
	return second, third
}

// deleteWhileDown stops the others, deletes billing at author, and stops that too.
func deleteWhileDown(author virtualNode, others ...virtualNode) {
	for _, n := range others {
		n.stop()
	}
	author.mustPost("/channel/delete?topic=orders&channel=billing&scope=mesh", "")
	author.stop()
}

// passMissedStamps makes the stamps of the node's next queues newer than a delete that it has missed.
func (n virtualNode) passMissedStamps() {
	for _, topic := range []string{"a", "b", "c"} {
		n.mustPost("/topic/create?topic="+topic, "")
	}
}

func TestProvisionalChannelGoesWithTheOriginalThatHasConfirmedIt(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		author, holder, lacking := m.start(1), m.start(2), m.start(3)
		author.createForMesh("audit")
		author.createForMesh("billing")
		holder.mustPost("/pub?topic=orders", "x")
		time.Sleep(time.Second)
		deleteWhileDown(author, holder, lacking)
		lacking = m.start(3)
		lacking.passMissedStamps()
		lacking.subscribe("audit").Close()
		m.start(2, func(o *Options) { o.GossipSeeds = []string{lacking.opts.GossipAddress} })
		if _, isRegistered := lacking.registry.Created("orders", "billing"); !isRegistered {
			t.Error("the other node has not confirmed the channel")
		}
		m.start(1)
		lacking.wantDepths(map[string]int64{"billing": noChannel})
	})
}

func TestCachedChannelsAreSettledOnceNoneIsBeingCreated(t *testing.T) {
	for _, hasTopic := range []bool{false, true} {
		onVirtualTime(t, func(t *testing.T, m virtualMesh) {
			n := afterOutage(t, m, `{"durability":"memory"}`, func(virtualNode) {})
			endGrowth := func() {}
			if hasTopic {
				n.mustPost("/topic/create?topic=orders", "")
				endGrowth = n.broker.FindTopic("orders").AwaitFirstChannels()
			}
			if m.start(1); n.registry.Intents.HasUnconfirmedChannels("orders") != hasTopic {
				t.Errorf("the topic is getting channels: %t; the cached ones are unconfirmed: %t", hasTopic, !hasTopic)
			}
			endGrowth()
			if time.Sleep(5 * time.Second); n.registry.Intents.HasUnconfirmedChannels("orders") {
				t.Error("the channels stay unconfirmed")
			}
		})
	}
}

func TestProvisionalChannelIsDeletedInAJournalThatWasTakenOver(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		author, others := m.start(1), []virtualNode{m.start(2), m.start(3), m.start(4)}
		author.createForMesh("audit")
		author.createForMesh("billing")
		author.mustPost("/policy/set?pattern=orders", `{"replicas":3}`)
		time.Sleep(10 * time.Second)
		deleteWhileDown(author, others...)
		for i := range others {
			others[i] = m.start(i+2, func(o *Options) { o.GossipSeeds = []string{"192.0.2.2:4155"} })
		}
		time.Sleep(time.Minute)
		others[0].passMissedStamps()
		others[0].subscribe("audit").Close()
		time.Sleep(10 * time.Second)
		others[0].mustPost("/pub?topic=orders", "x")
		time.Sleep(time.Second)
		leader := slices.IndexFunc(others, func(n virtualNode) bool { return n.depth("orders", "billing") == 1 })
		if leader < 0 {
			t.Fatal("the provisional channel has no message")
		}
		others[leader].stop()
		time.Sleep(time.Minute)
		author = m.start(1)
		if m.start(leader + 2); author.registry.Lookups.Known("orders", "billing") {
			t.Error("lookups list the channel")
		}
	})
}

func TestStockLookupdLearnsOfAProvisionalChannelOnceItIsConfirmed(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := afterOutage(t, m, `{"durability":"memory"}`, func(virtualNode) {})
		n.subscribe("audit").Close()
		time.Sleep(time.Second)
		wantRegistered := func(want ...string) {
			t.Helper()
			if got, _ := (brokerNames{n.broker.Broker}).Channels("orders"); !slices.Equal(got, want) {
				t.Errorf("the node registers %q, want %q", got, want)
			}
		}
		wantRegistered("audit")
		changes := n.broker.Watch()
		defer changes.Close()
		m.start(1)
		if _, isChanged := changes.Take()["orders"]; !isChanged {
			t.Error("nothing makes the node register the topic again")
		}
		wantRegistered("audit", "billing")
	})
}

func TestChannelThatANeighbourNamesBringsTheOtherCachedOnes(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := afterOutage(t, m, `{"durability":"memory"}`, func(virtualNode) {})
		n.mustPost("/pub?topic=orders", "x")
		noError(t, n.broker.FindTopic("orders").AddChannels([]string{"audit"})) // before gossip has brought the name
		n.registry.Intents.AdoptChannel("orders", "audit")
		n.broker.FindTopic("orders").NoteOrdinary("audit")
		n.wantDepths(map[string]int64{"audit": 1, "billing": 1})
	})
}
