package admin

import (
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestActionsOfAnApplyShareAListOfProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, lists := newFakeFleet(2, fakeStats(1)), 0
		hosts := map[string]string{"created": "10.0.0.2", "on-newcomer": "10.0.0.3"}
		lookupd := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			lists += oneIf(req.URL.Path == "/nodes")
			if host, has := hosts[req.URL.Query().Get("topic")]; has {
				writeJSON(w, http.StatusOK, api.Lookup{Producers: []api.Producer{{BroadcastAddress: host, TCPPort: 4150}}})
			} else {
				f.lookup(w, req)
			}
		})
		r := memberResolver{Admin: New(Options{Name: "n1", Address: f.address(0), Log: slog.New(slog.DiscardHandler), Nsqd: lookupd, Lookupd: lookupd})}
		check := func(act Action, wantHolders, wantLists int) {
			t.Helper()
			all, err := r.membersOf(t.Context(), &act)
			holders := filter(all, func(m *member) bool { return m.hasTopic(act.Topic) })
			if err != nil || len(holders) != wantHolders || lists != wantLists {
				t.Errorf("%s %s: got %d holders after %d lists, and %v", act.Kind, act.Topic, len(holders), lists, err)
			}
		}
		check(Action{Kind: ChangePolicy, Pattern: "*"}, 0, 0)
		check(Action{Kind: CreateTopic, Topic: "first"}, 0, 1)
		check(Action{Kind: CreateTopic, Topic: "second"}, 0, 1)
		check(Action{Kind: CreateChannel, Topic: "created"}, 1, 1)
		check(Action{Kind: DeleteTopic, Topic: "topic-0000"}, 2, 2) // its lookup hides them
		check(Action{Kind: DeleteTopic, Topic: "on-newcomer"}, 0, 3)
		time.Sleep(2 * producersTTL)
		check(Action{Kind: CreateTopic, Topic: "late"}, 0, 4)
	})
}

func TestAnAddressNamesTheMemberThatCanBeForgotten(t *testing.T) {
	const address = "10.0.0.3:4151"
	successor := &member{NodeRow: NodeRow{Name: "n4", Address: address, Status: "alive"}}
	lost := &member{NodeRow: NodeRow{Name: "n3", Address: address, Status: "dead"}}
	mesh := memberList{successor, lost}
	mesh.markSharedAddresses()
	if mesh.toForget(address) != lost || mesh.named(address) != successor || mesh.toForget("n4") != successor {
		t.Errorf("%s names %v for a forget, and otherwise %v", address, mesh.toForget(address), mesh.named(address))
	}
}

// The fake lookups get no gossip, so they learn of the topic only if the first action asks for it.
func TestAnActionFindsTheTopicThatTheLastOneCreatedElsewhere(t *testing.T) {
	const topic = "topic-0000"
	for _, kind := range []Kind{CreateTopic, Publish} {
		f := newFakeFleet(2, fakeStats(0))
		a := f.patientAdmin()
		a.CatchUp = func(id, name string) {
			if id == "id-n2" && name == topic {
				f.set(1, func(n *fakeNode) { n.stats = fakeStats(1) })
			}
		}
		first := Action{Kind: kind, Topic: topic, Body: "hello", Nodes: []string{"n2"}}
		for _, act := range []Action{first, {Kind: CreateChannel, Topic: topic, Channel: "c"}} {
			if r, err := a.Do(WithUser(t.Context(), anAdmin), act); err != nil || !r.OK {
				t.Fatalf("%s: got %+v and %v", act.Kind, r, err)
			}
		}
		if own, other := f.nodes[0].posts, f.nodes[1].posts; len(own) > 0 || len(other) != 3 {
			t.Errorf("after %s, n1 got %v and n2 %v; want the channel on n2 alone", kind, own, other)
		}
	}
}

func TestMoveWaitsUntilLookupsKnowItsTarget(t *testing.T) {
	f := newFakeFleet(2, fakeStats(1))
	f.answers = map[string]any{"/topic/waiting/move": api.Affected{Messages: 1}}
	a, awaited := f.patientAdmin(), ""
	a.CatchUp = func(id, topic string) { awaited = topic + " on " + id }
	_, err := a.Do(asUser(t, AdminRole), Action{Kind: MoveWaiting, Topic: "topic-0000", To: "aside"})
	if err != nil || awaited != "aside on id-n2" {
		t.Errorf("got %v after waiting for %q", err, awaited)
	}
}
