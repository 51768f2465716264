package node

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// actAsLastRelease makes old keep topics in memory without a policy, and n take it for a node of release 1.2.
func (n *testNode) actAsLastRelease(old *testNode) {
	old.configure(inMemory)
	n.mesh.crowd.set([]gossip.Member{{ID: old.registry.ID(), Status: gossip.Alive, Protocol: gossip.OldestProtocol}})
}

func TestDefaultDemandsNothingOfTheLastRelease(t *testing.T) {
	passOn := map[string]func(*testing.T, []*testNode){
		"a forward": func(t *testing.T, all []*testNode) {
			all[0].broker.Refuse(queue.ErrDraining)
			all[0].put(t, "t", "x")
		},
		"a drain": func(t *testing.T, all []*testNode) {
			all[0].put(t, "t", "x")
			d, _ := startDrainer(t, all...)
			wantToLeave(t, d)
		},
	}
	for name, pass := range passOn {
		runInBubble(t, name+" to an old node", func(t *testing.T) {
			all := meshOf(t, nil, with("a"), with("a"))
			all[0].actAsLastRelease(all[1])
			pass(t, all)
			all[1].wantContents(t, "t:a 1+0")
		})
		for _, old := range []int{1, 2} {
			runInBubble(t, name+" prefers a new node", func(t *testing.T) {
				all := meshOf(t, nil, with("a"), with("a"), with("a"))
				all[0].actAsLastRelease(all[old])
				pass(t, all)
				all[old].wantContents(t)
				all[3-old].wantContents(t, "t:a 1+0")
			})
		}
	}
}

func TestNamedDurabilityIsStillDemandedOfTheLastRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, fsynced, with("a"), with("a"))
		all[0].actAsLastRelease(all[1])
		all[0].put(t, "t", "x")
		d, _ := startDrainer(t, all...)
		wantToStay(t, d, "the target would keep the message in memory")
	})
}

func TestHomeOnTheLastReleaseHasItsDurability(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home := newNode(t, 1), newNode(t, 2)
		link(t, away, home)
		away.actAsLastRelease(home)
		setPolicy(t, away, home, "t", policy.Policy{"key": "topic", "home": "2"})
		away.put(t, "t", "x")
		home.wantContents(t, "t 1")
		if p, move := away.broker.FindTopic("t").Policy(), away.Stats("t", "")[0].Move; p.HomeSafety != policy.Safety(policy.OnDisk) || move != nil {
			t.Errorf("the home has %v, and the topic waits for the move %+v", p.HomeSafety, move)
		}
	})
}

func TestReservedNamesAreRefusedBesideTheLastRelease(t *testing.T) {
	for _, name := range []string{"shop-nsqmesh-results", "shop.nsqmesh-unique"} {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, nil, with("a"), with("a"))
			n, old := all[0], all[1]
			existing, err := n.Topic("old" + name)
			if err != nil {
				t.Fatal(err)
			}
			n.actAsLastRelease(old)
			n.mesh.lowestProtocol.Store(gossip.OldestProtocol)
			errs := map[string]error{
				"topic create":                n.CreateTopic(t.Context(), name),
				"a create at the lookup port": n.Lookup().CreateTopic(t.Context(), name),
				"a publish":                   n.Publish(existing, []message.Message{{Body: `{"id":1,"name":1}`}}),
			}
			_, errs["a first publish"] = n.Topic(name)
			_, _, errs["a find"] = n.FindJob(t.Context(), name, "1")
			_, errs["a cancel"] = n.Cancel(t.Context(), existing.Name(), "1")
			for what, err := range errs {
				if !errors.Is(err, queue.ErrNeedsUpgrade) {
					t.Errorf("%s is answered with %v", what, err)
				}
			}
			if n.broker.FindTopic(name) != nil || existing.Holding() != 0 {
				t.Error("a refused request has left something behind")
			}
		})
	}
}

func TestSidecarOfTheLastReleaseStopsNoReservedTopicThatIsInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, old := newNode(t, 1), newNode(t, 2)
		n.put(t, "used-nsqmesh-results", `{"id":1}`)
		old.registry.SetNode(registry.Node{Name: "old", Sidecar: true})
		link(t, n, old)
		syncRegistries(t, n, old)
		n.actAsLastRelease(old)
		n.mesh.lowestProtocol.Store(gossip.OldestProtocol)
		if m, _, err := n.FindJob(t.Context(), "used-nsqmesh-results", "1"); m == nil {
			t.Errorf("the result is not found: %v", err)
		}
		if _, err := n.Topic("new-nsqmesh-results"); !errors.Is(err, queue.ErrNeedsUpgrade) || !strings.HasSuffix(err.Error(), "upgrade old") {
			t.Errorf("a first use is answered with %v", err)
		}
	})
}
