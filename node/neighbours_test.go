package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestNewsCarriesTheChangeSoThatNobodyPulls(t *testing.T) {
	for _, behind := range []int{0, 200} { // changes that the other node has missed
		a, b := newNode(t, 1), newNode(t, 2)
		a.neighbour.set(b)
		b.channel(t, "t", "old")
		b.intents.Local.Register("t")
		syncRegistries(t, a, b)
		for i := range behind {
			must(t, a.Lookup().CreateTopic(t.Context(), fmt.Sprint("other", i)))
		}
		must(t, a.Lookup().CreateChannel(t.Context(), "t", "new"))
		must(t, b.intents.Local.Find("t", "new"))
		must(t, a.PauseChannel(t.Context(), "t", "new", true))
		must(t, a.DeleteChannel(t.Context(), "t", "old"))
		if pulls := b.mesh.pulls.Load(); !b.paused("t", "new") || b.intents.Local.Find("t", "old") == nil || pulls > 0 {
			t.Errorf("%d changes behind: got %+v after %d pulls, want only the new channel, paused, without a pull", behind, b.broker.Stats("t", ""), pulls)
		}
	}
}

func TestRepeatedCreatePassesOnTheIntentOfAThirdNode(t *testing.T) {
	a, b, third := newNode(t, 1), newNode(t, 2), newNode(t, 3)
	a.neighbour.set(b)
	b.channel(t, "t", "old")
	syncRegistries(t, a, b)
	must(t, third.Lookup().CreateChannel(t.Context(), "t", "new"))
	syncRegistries(t, a, third)
	must(t, a.Lookup().CreateChannel(t.Context(), "t", "new"))
	must(t, b.intents.Local.Find("t", "new"))
}

func TestOnlyARealChangeAsksAllOfALargeMesh(t *testing.T) {
	const all, linked = 100, 20
	n, ctx := newNode(t, 1), t.Context()
	for i := range all {
		n.mesh.crowd.set(append(n.mesh.crowd.get(), gossip.Member{ID: fmt.Sprint(i), Status: gossip.Alive, Linked: i < linked}))
	}
	check := func(what string, err error, want int) {
		t.Helper()
		asked := 0
		for range n.mesh.called.Range {
			asked++
		}
		n.mesh.called.Clear()
		if err != nil || asked != want {
			t.Errorf("%s asked %d nodes (%v), want %d", what, asked, err, want)
		}
	}
	check("a new topic", n.CreateTopic(ctx, "t"), linked)
	check("a create", n.Lookup().CreateChannel(ctx, "t", "c"), all)
	check("its repetition", n.Lookup().CreateChannel(ctx, "t", "c"), linked)
	for _, paused := range []bool{true, false} {
		check("a pause or resume", n.PauseChannel(ctx, "t", "c", paused), all)
		before := n.registry.Intents.IntentsOf("t")
		check("its repetition", n.PauseChannel(ctx, "t", "c", paused), linked)
		if slices.ContainsFunc(n.registry.Intents.IntentsOf("t"), func(i registry.Intent) bool { return !slices.Contains(before, i) }) {
			t.Error("the repetition has written an intent, which all nodes must merge")
		}
	}
	check("a delete", n.Lookup().DeleteTopic(ctx, "t"), all)
	check("its repetition", n.DeleteTopic(ctx, "t"), linked)
	n.put(t, "t", "x")
	check("the delete of a topic that is back", n.DeleteTopic(ctx, "t"), all)
}

func TestPreviewNamesANodeThatIsOnlyRemembered(t *testing.T) {
	n := newNode(t, 1)
	n.mesh.crowd.set([]gossip.Member{{ID: "2", Name: "down", Status: gossip.Dead}})
	report, err := n.PreviewPolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{"message-ttl": "1s"}})
	if err != nil || !slices.Equal(report.Uncounted, []string{"down"}) {
		t.Errorf("got %q as not counted (%v), want the node that is down", report.Uncounted, err)
	}
}

func TestTombstoneFailsIfItsNodeDoesNotConfirm(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2)
	a.neighbour.set(b)
	a.silent.set(errors.New("a third node hangs"))
	b.put(t, "t", "x")
	if err := a.Lookup().Tombstone("t", "127.0.0.1:1002"); err != nil || !b.registry.Lookups.Tombstoned("t") {
		t.Errorf("got %v, want the node to know of its tombstone", err)
	}
	b.mesh.handlers["tell"] = func(context.Context, string, []byte) ([]byte, error) { return nil, gossip.ErrUnreachable }
	if err := a.Lookup().Tombstone("t", "127.0.0.1:1002"); !errors.Is(err, ErrNoQuorum) {
		t.Errorf("got %v, want ErrNoQuorum", err)
	}
}

func TestNeighboursKnowAtOnceThatATopicWasTakenOff(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2)
	a.neighbour.set(b)
	a.channel(t, "t", "c")
	a.intents.Local.Register("t")
	syncRegistries(t, a, b)
	must(t, a.DeleteTopic(Alone(t.Context()), "t"))
	b.put(t, "t", "x")
	if b.intents.Local.Find("t", "c") == nil {
		t.Error("the next topic of that name has the deleted channel")
	}
}

func TestNodeCatchesUpWithATopicThatAnotherHasJustCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, nil, holder{}, holder{})
		all[0].neighbour.set(all[1])
		all[1].put(t, "t", "x")
		if all[0].CatchUpWith(all[1].registry.ID(), "t"); !all[0].registry.Lookups.Known("t", "") {
			t.Error("the topic is unknown")
		}
	})
}
