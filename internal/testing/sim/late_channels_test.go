package sim

import (
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// postOrders publishes bodies that the model does not know.
func (w *world) postOrders(t *testing.T, node int, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		if got := w.call(node, nsqdPort, "POST /pub", body, "topic", "orders").text; got != "OK" {
			t.Errorf("the publish of %s got %s", body, got)
		}
	}
}

// workOff receives and finishes the messages of a channel at a node until none comes, and returns their sorted bodies.
func (w *world) workOff(node int, channel string) (bodies []string) {
	for {
		var got struct {
			Messages []struct{ Body, Receipt string }
		}
		w.call(node, nsqdPort, "POST /receive", "", "topic", "orders", "channel", channel, "wait", "2s").into(&got)
		if len(got.Messages) == 0 {
			slices.Sort(bodies)
			return bodies
		}
		for _, m := range got.Messages {
			bodies = append(bodies, m.Body)
			w.call(node, nsqdPort, "POST /finish", "", "receipt", m.Receipt)
		}
	}
}

func (w *world) declareOrders(node int, channel string) {
	w.call(node, lookupPort, "POST /channel/create", "", "topic", "orders", "channel", channel)
}

func wantBodies(t *testing.T, who string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s got %q, want %q", who, got, want)
	}
}

func TestChannelThatReachesANodeLateBeginsAtItsCreation(t *testing.T) {
	const alone = "stop node=1\nstop node=2\nstart node=3\nwait for=30s"
	for name, c := range map[string]struct {
		mesh, away, between, back string
		bySubscription            bool
	}{
		"a split":                {away: "cut node=3\nwait", back: "heal"},
		"a subscription":         {away: "cut node=3\nwait", back: "heal", bySubscription: true},
		"a catalog group":        {mesh: " raft-bootstrap-expect=3", away: "cut node=3\nwait for=20s", back: "heal"},
		"a crash in the split":   {away: "cut node=3\nwait", between: "stop node=3 how=power-cut\nstart node=3\nwait for=30s", back: "heal"},
		"a restart of the rest":  {away: "cut node=3\nwait", between: "stop node=1\nstop node=2", back: "heal\nstart node=1\nstart node=2"},
		"a clock that is behind": {away: "clock node=3 ahead=-10m\nwait for=1m\ncut node=3\nwait", back: "heal"},
	} {
		t.Run(name, func(t *testing.T) {
			byHand(t, "mesh nodes=3"+c.mesh+"\ncreate\nwait for=10s\n"+c.away, func(w *world, take func(string)) {
				w.postOrders(t, 3, "before")
				take("wait for=1s")
				if c.bySubscription {
					w.workOff(1, "new")
				} else {
					w.declareOrders(1, "new")
				}
				w.postOrders(t, 3, "one", "two")
				wantBodies(t, "the old channel", w.workOff(3, "billing"), "before", "one", "two")
				take("wait for=1m\n" + c.between + "\n" + c.back + "\nwait for=40s")
				wantBodies(t, "the new channel", w.workOff(3, "new"), "one", "two")
			})
		})
	}
	t.Run("a start without the others", func(t *testing.T) {
		byHand(t, "mesh nodes=3\ncreate\nwait\nstop node=3", func(w *world, take func(string)) {
			w.declareOrders(1, "new")
			take("wait\n" + alone)
			w.postOrders(t, 3, "one")
			wantBodies(t, "the old channel", w.workOff(3, "billing"), "one")
			take("wait for=1m\nstart node=1\nstart node=2\nwait for=20s")
			wantBodies(t, "the new channel", w.workOff(1, "new"), "one")
		})
	})
}

func TestNodeIsInDoubtByTheTimeThatACreateGivesUpOnIt(t *testing.T) {
	byHand(t, "mesh nodes=3\ncreate\nwait for=10s", func(w *world, take func(string)) {
		w.postOrders(t, 3, "before")
		take("wait for=10s\ncut node=3")
		w.declareOrders(1, "new")
		w.postOrders(t, 3, "one")
		w.workOff(3, "billing")
		take("wait for=1m\nheal\nwait for=40s")
		wantBodies(t, "the new channel", w.workOff(3, "new"), "one")
	})
}

func TestChannelThatBothSidesCreateGetsEachMessageOnce(t *testing.T) {
	byHand(t, "mesh nodes=3\ncreate\nwait for=10s\ncut node=3\nwait", func(w *world, take func(string)) {
		w.declareOrders(1, "new")
		w.postOrders(t, 3, "one")
		w.call(3, nsqdPort, "POST /pub", "later", "topic", "orders", "defer", "600000")
		w.workOff(3, "billing")
		wantBodies(t, "a consumer in the split", w.workOff(3, "new"))
		w.postOrders(t, 3, "two")
		wantBodies(t, "a consumer in the split", w.workOff(3, "new"), "two")
		take("heal\nwait for=40s")
		wantBodies(t, "a consumer after the split", w.workOff(3, "new"), "one")
		take("stop node=3\nstart node=3\nwait for=10m")
		wantBodies(t, "a consumer after the delay", w.workOff(3, "new"), "later")
	})
}

func TestNewChannelsGetNoKeptMessagesOfTheirPast(t *testing.T) {
	byHand(t, "mesh nodes=3\ncreate\ncreate channel=old\nwait for=10s\nstop node=3 how=kill\nwait", func(w *world, take func(string)) {
		w.postOrders(t, 2, "one")
		take("wait for=1s")
		w.declareOrders(1, "declared")
		wantBodies(t, "a created channel", w.workOff(2, "declared"))
		wantBodies(t, "a subscribed channel", w.workOff(1, "subscribed"))
		w.changeOld("delete", "local", 2)
		w.postOrders(t, 2, "two")
		take("wait")
		wantBodies(t, "a channel that has come back", w.workOff(2, "old"), "two")
	})
}

func TestSuccessorOfAChannelRepeatsNothingThatACutOffNodeHasFinished(t *testing.T) {
	byHand(t, "mesh nodes=3\ncreate\ncreate channel=old\nwait for=10s\ncut node=3\nwait for=10s", func(w *world, take func(string)) {
		w.changeOld("delete", "mesh", 1)
		w.declareOrders(1, "old")
		w.postOrders(t, 3, "one")
		wantBodies(t, "the deleted channel", w.workOff(3, "old"), "one")
		take("heal\nwait for=40s")
		wantBodies(t, "its successor", w.workOff(3, "old"))
	})
}

func TestKeptMessagesGoWhenAllNodesAreBack(t *testing.T) {
	byHand(t, "mesh nodes=2\ncreate\nwait for=10s\nstop node=2 how=kill\nwait", func(w *world, take func(string)) {
		w.call(1, nsqdPort, "POST /channel/create", "", "topic", "orders", "channel", "here")
		take("start node=2\nwait for=10s\nstop node=1 how=kill\nwait")
		w.postOrders(t, 2, "one")
		w.workOff(2, "billing")
		take("start node=1\nwait for=20s")
		wantBodies(t, "a channel of the other node alone", w.workOff(2, "here")) // it would get what is still kept
	})
}

func TestSubscriptionIsAnsweredWhenAllNodesHaveItsChannel(t *testing.T) {
	for name, subscribe := range map[string]func(*world, func(string)){
		"TCP": func(_ *world, take func(string)) { take("consume channel=new ready=0 until=subscribed") },
		"HTTP": func(w *world, _ func(string)) {
			w.call(1, nsqdPort, "POST /receive", "", "topic", "orders", "channel", "new", "wait", "0s")
		},
	} {
		t.Run(name, func(t *testing.T) {
			byHand(t, "mesh nodes=3\ncreate\nwait for=10s\nlinks delay=100ms\nwait", func(w *world, take func(string)) {
				subscribe(w, take)
				if got := w.nodesWith("new"); len(got) != 3 {
					t.Errorf("only the nodes %v have the channel", got)
				}
			})
		})
	}
}

func TestCreateThatNoDiskTakesFails(t *testing.T) {
	byHand(t, "mesh nodes=1\nwait\ndisk fault=full", func(w *world, take func(string)) {
		create := func() answer {
			return w.call(1, lookupPort, "POST /channel/create", "", "topic", "orders", "channel", "new")
		}
		if got := create(); got.outcome == model.OK {
			t.Errorf("the create got %q", got.text)
		}
		take("heal\nwait")
		if got := create(); got.outcome != model.OK {
			t.Errorf("with room, the create got %q", got.text)
		}
	})
}

func TestIdleSidecarsDoNotAllDialAPermanentNodeThatIsBack(t *testing.T) {
	long(t)
	const sidecars = 48 // fewer than half are the node's neighbours, on average
	byHand(t, "mesh nodes=1", func(w *world, take func(string)) {
		for range sidecars {
			defer w.endSidecar(w.addSidecar(), blows["kill"])
		}
		take("wait for=8s\nstop node=1\nstart node=1\nwait for=2s")
		for range 6 {
			take("wait for=1s")
			if links := w.gauge("nsqmesh_mesh_links"); links > sidecars-6 {
				t.Errorf("%d of %d sidecars have a link to the node", links, sidecars)
			}
		}
	})
}
