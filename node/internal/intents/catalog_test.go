package intents

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/policies"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

type testNode struct {
	*testmesh.Node
	*Intents
}

func addNode(m *testmesh.Mesh, edits ...func(*queue.Options)) testNode {
	return withIntents(m.Add(registry.Node{}, edits...))
}

func withIntents(n *testmesh.Node) testNode {
	store := policies.NewStore(policies.Options{Broker: n.Broker, Journals: n.Journals, Registry: n.Registry, Log: testmesh.Log}, nil)
	in := New(Options{
		Broker: n.Broker, Registry: n.Registry, Peers: n.Peers, Catalog: &n.Catalog, Policies: store, Log: testmesh.Log,
		KnownChannels: func(string) []string { return nil },
		JournalUsage:  func() (own, copies []map[string]journal.Usage) { return nil, nil },
	})
	n.Serve()
	return testNode{n, in}
}

// inGroup runs a subtest with two nodes that have a catalog, and the channel c of the topic t.
func inGroup(t *testing.T, name string, test func(t *testing.T, m *testmesh.Mesh, n, other testNode)) {
	testmesh.Run(t, name, func(t *testing.T, m *testmesh.Mesh) {
		m.HasCatalog = true
		n, other := addNode(m), addNode(m)
		n.Channel("t", "c")
		other.Channel("t", "c")
		m.Gossip()
		test(t, m, n, other)
	})
}

var deleteOfC = registry.Intent{Kind: registry.Delete, Topic: "t", Channel: "c"}

// changes has one change of each kind, and tells whether a node's queues show it.
var changes = map[string]struct {
	make  func(context.Context, testNode) error
	shows func(testNode) bool
}{
	"create": {
		func(ctx context.Context, n testNode) error { return n.Lookup().CreateChannel(ctx, "t", "new") },
		func(n testNode) bool { return n.Local.has("t", "new") },
	},
	"pause": {
		func(ctx context.Context, n testNode) error { return n.Pause(ctx, "t", "", true) },
		func(n testNode) bool { return n.Topic("t").Paused() },
	},
	"delete": {
		func(ctx context.Context, n testNode) error { return n.Delete(ctx, deleteOfC) },
		func(n testNode) bool { return !n.Local.has("t", "c") },
	},
}

func TestChangeIsConfirmedAndInForceExactlyIfItIsCommitted(t *testing.T) {
	for kind, change := range changes {
		for name, c := range map[string]struct{ stuck, otherStuck, timesOut, refused bool }{
			"all is well":                        {},
			"the other catalog lags":             {otherStuck: true},
			"its own catalog lags":               {stuck: true},
			"only this node knows of the commit": {otherStuck: true, timesOut: true},
			"only the other knows of the commit": {stuck: true, timesOut: true},
			"there is no commit":                 {refused: true},
		} {
			inGroup(t, kind+"/"+name, func(t *testing.T, _ *testmesh.Mesh, n, other testNode) {
				n.Catalog.Stuck, n.Catalog.TimesOut, n.Catalog.Refuses, other.Catalog.Stuck = c.stuck, c.timesOut, c.refused, c.otherStuck
				err := change.make(t.Context(), n)
				if here, there := change.shows(n), change.shows(other); (err != nil) != c.refused || here == c.refused || there == c.refused {
					t.Errorf("got %v; in force here: %t, and on the other node: %t", err, here, there)
				}
			})
		}
	}
}

func TestCommitThatNoCatalogShowsYetTakesEffect(t *testing.T) {
	inGroup(t, "a delete", func(t *testing.T, m *testmesh.Mesh, n, other testNode) {
		n.Catalog.Slow, other.Catalog.Slow = true, true
		if m.Check(n.Delete(t.Context(), deleteOfC)); other.Local.has("t", "c") {
			t.Error("the other node has answered before it has deleted the channel")
		}
	})
}

func TestRepeatedChangeIsJudgedByItsOwnCommit(t *testing.T) {
	inGroup(t, "a create", func(t *testing.T, m *testmesh.Mesh, n, other testNode) {
		m.Check(n.Lookup().CreateTopic(t.Context(), "t"))
		other.Before(testmesh.Silent)
		began := time.Now()
		if m.Check(n.Lookup().CreateTopic(t.Context(), "t")); time.Since(began) > 0 {
			t.Error("it has waited for another node")
		}
		n.Catalog.Refuses = true
		if n.Lookup().CreateTopic(t.Context(), "t") == nil {
			t.Error("it is confirmed without a quorum, although this node may have missed a delete")
		}
	})
	inGroup(t, "a pause, after a resume that its node has missed", func(t *testing.T, m *testmesh.Mesh, n, other testNode) {
		m.Check(n.Pause(t.Context(), "t", "", true))
		n.Catalog.Stuck = true
		n.Before(testmesh.Silent)
		m.Check(other.Pause(t.Context(), "t", "", false))
		m.Check(n.Pause(t.Context(), "t", "", true))
		if got, want := n.Registry.Intents.IntentsOf("t")[0], other.Registry.Intents.IntentsOf("t")[0]; got.Stamp != want.Stamp {
			t.Errorf("the node has %v, which the resume would undo; want %v", got, want)
		}
	})
}

func TestPauseNeedsTheNodesDiskOnlyWithoutACatalog(t *testing.T) {
	for name, hasCatalog := range map[string]bool{"by gossip": false, "by raft": true} {
		inGroup(t, name, func(t *testing.T, m *testmesh.Mesh, n, other testNode) {
			m.HasCatalog = hasCatalog
			n.Disk.Fail(testdisk.Write, "*")
			if err := n.Pause(t.Context(), "t", "", true); (err == nil) != hasCatalog || other.Topic("t").Paused() != hasCatalog {
				t.Errorf("got %v, and the other node has paused: %t", err, other.Topic("t").Paused())
			}
			n.Catalog.Stuck = true
			if err := n.Obey(t.Context(), "t"); (err != nil) != hasCatalog {
				t.Errorf("a node whose catalog lags answers %v", err)
			}
		})
	}
}

// isEchoed reports whether a node without a catalog would learn of deleteOfC.
func isEchoed(m *testmesh.Mesh) bool {
	return slices.ContainsFunc(addNode(m).Registry.Intents.IntentsFor("t", "c"), func(i registry.Intent) bool { return i.Kind == registry.Delete })
}

func TestEchoOfADeleteEndsOnlyIfAllCatalogsHaveIt(t *testing.T) {
	for name, trouble := range map[string]func(testNode){
		"all have it":   nil,
		"one lags":      func(n testNode) { n.Catalog.Stuck = true },
		"one is silent": func(n testNode) { n.Before(testmesh.Silent) },
		"one is down":   func(n testNode) { n.SetStatus(gossip.Dead) },
	} {
		inGroup(t, name, func(t *testing.T, m *testmesh.Mesh, n, other testNode) {
			if trouble != nil {
				trouble(other)
			}
			m.Check(n.Delete(t.Context(), deleteOfC))
			m.Gossip()
			if got := isEchoed(m); got != (trouble != nil) {
				t.Errorf("the echo lasts: %t", got)
			}
		})
	}
	inGroup(t, "all have only an earlier one", func(t *testing.T, m *testmesh.Mesh, n, other testNode) {
		m.Check(n.commit(t.Context(), deleteOfC))
		other.Before(func(ctx context.Context, _ string) error {
			other.Before(nil)
			n.Channel("t", "c")
			return n.commit(ctx, deleteOfC)
		})
		n.notifyOfDelete(n.Peers.Others(), deleteOfC)
		if m.Gossip(); !isEchoed(m) {
			t.Error("the echo of the later delete has ended")
		}
	})
}

func TestRepeatedDeleteReachesANodeThatHasMissedIt(t *testing.T) {
	for name, c := range map[string]struct{ alone, applied, raftOff, echoes bool }{
		"it has missed it":  {echoes: true},
		"it has applied it": {applied: true},
		"for one node only": {alone: true},
		"after raft off":    {raftOff: true},
	} {
		inGroup(t, name, func(t *testing.T, m *testmesh.Mesh, n, other testNode) {
			ctx, ofTopic := t.Context(), registry.Intent{Kind: registry.Delete, Topic: "t"}
			other.Catalog.Stuck = !c.applied
			_, err := n.Catalog.Apply(ctx, n.Registry.Intents.Proposal(ofTopic)) // as by a request that has ended before the commit
			m.Check(err)
			n.Local.ApplyChanged()
			other.Local.ApplyChanged()
			other.Catalog.Stuck, m.HasCatalog = true, !c.raftOff
			if c.alone {
				ctx = Alone(ctx)
			}
			if err := n.Delete(ctx, ofTopic); !errors.Is(err, queue.ErrTopicNotFound) {
				t.Errorf("got %v", err)
			}
			echoes, remains := len(addNode(m).Registry.Intents.IntentsOf("t")) > 0, other.Local.has("t", "")
			if echoes != c.echoes || remains == (c.echoes || c.applied) {
				t.Errorf("there is an echo: %t, and the other node has the topic: %t", echoes, remains)
			}
		})
	}
}

func TestEarlierDeleteConfirmsNoOtherWhileTheCatalogLags(t *testing.T) {
	inGroup(t, "the name may be in use again", func(t *testing.T, m *testmesh.Mesh, n, other testNode) {
		m.Check(other.Delete(t.Context(), deleteOfC))
		n.Catalog.Stuck = true
		if err := n.Delete(t.Context(), deleteOfC); !errors.Is(err, peers.ErrNoQuorum) {
			t.Errorf("got %v", err)
		}
	})
}

func TestPulledDocumentHasATopicThatWasJustCreated(t *testing.T) {
	inGroup(t, "before it is listed", func(t *testing.T, _ *testmesh.Mesh, n, other testNode) {
		other.Topic("new")
		if n.PullDocument(other.ID, "new"); !n.Registry.Lookups.Known("new", "") {
			t.Error("the topic is unknown")
		}
	})
}
