package node

import (
	"fmt"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/registry"
)

// follow does what Run does after local changes.
func (n *testNode) follow() {
	for topic, channels := range n.changes.Take() {
		n.intents.Local.RegisterChanged(topic, channels)
	}
}

// Every visit of a name allocates, so allocations count the work.
func TestChannelCostsTheSameBesideManyOthers(t *testing.T) {
	n := newNode(t, 1)
	n.channel(t, "t", "c")
	c := n.broker.FindTopic("t").FindChannel("c")
	cost := func() float64 {
		n.intents.Local.Register("t")
		return testing.AllocsPerRun(20, func() {
			c.Pause(!c.Paused())
			n.follow()
		})
	}
	alone := cost()
	for i := range 300 {
		n.channel(t, "t", fmt.Sprint(i, "#ephemeral"))
	}
	if crowded := cost(); crowded > 2*alone {
		t.Errorf("a change takes %.0f allocations, and %.0f beside 300 channels", alone, crowded)
	}
}

func TestEphemeralChannelOfARelayIsNotAnnouncedButObeys(t *testing.T) {
	const name = "c#ephemeral"
	a, b := newNode(t, 1), newNode(t, 2)
	a.neighbour.set(b)
	a.channel(t, "t", name)
	a.follow()
	a.registry.Intents.Intend(registry.Intent{Kind: registry.Pause, Topic: "t", Channel: name, Paused: true})
	b.channel(t, "t", "other")
	b.follow()
	syncRegistries(t, a, b)

	before := b.registry.Hash()
	_, err := b.RelayedChannel("t", name)
	must(t, err)
	b.follow()
	if b.registry.Hash() != before {
		t.Error("the node has announced a channel that only a relay uses")
	}
	if !b.paused("t", name) {
		t.Error("the channel is not paused")
	}
	must(t, a.DeleteChannel(t.Context(), "t", name))
	if b.intents.Local.Find("t", name) == nil {
		t.Error("the channel has survived its delete")
	}
}
