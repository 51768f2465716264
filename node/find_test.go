package node

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// awayAndHomeOfJobs returns two nodes that can call each other, and a topic t whose ids are the first bytes of its bodies.
func awayAndHomeOfJobs(t *testing.T) (away, home *testNode, streams *testStreams) {
	t.Helper()
	away, home, streams = awayAndHome(t, policy.Policy{"replace": "bytes:0-1"})
	away.mesh.alsoCalls.set(home)
	return away, home, streams
}

func (n *testNode) wantJob(t *testing.T, id, want string, wantErr error) {
	t.Helper()
	m, _, err := n.FindJob(t.Context(), "t", id)
	got := ""
	if m != nil {
		got = m.Body
	}
	if got != want || !errors.Is(err, wantErr) {
		t.Errorf("found %q for the id %s (%v), want %q (%v)", got, id, err, want, wantErr)
	}
}

func TestFindCreatesNoTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, streams := awayAndHomeOfJobs(t)
		away.wantJob(t, "a", "", nil)
		if home.broker.FindTopic("t") != nil {
			t.Error("a find has created the topic at its home")
		}
		home.put(t, "t", "a1")
		away.wantJob(t, "a", "a1", nil)
		away.wantJob(t, "b", "", nil)
		loseNextAnswer(streams)
		away.wantJob(t, "a", "a1", nil)
		if away.broker.FindTopic("t") != nil {
			t.Error("a find has created the topic where it was asked")
		}
	})
}

func TestJobIsFoundByTheValueThatWasPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"replace": "/id"})
		away.mesh.alsoCalls.set(home)
		const number, text = `{"id":1017.0}`, `{"id":"1.1"}`
		home.put(t, "t", number)
		home.put(t, "t", text)
		away.wantJob(t, "1017.0", number, nil)
		away.wantJob(t, "1.1", text, nil)
		away.wantJob(t, "1.10", "", nil)
	})
}

func TestFindFailsWithoutTheHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, streams := awayAndHomeOfJobs(t)
		home.put(t, "t", "a1")
		away.mesh.alsoCalls.set(nil)
		away.wantJob(t, "a", "", queue.ErrNoQuorum) // it has not heard of the topic
		syncRegistries(t, away, home)
		away.wantJob(t, "a", "a1", nil)
		streams.cut.Store(true)
		away.wantJob(t, "a", "", queue.ErrNoQuorum)
	})
}

func TestFindReachesAHomeThatDrains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHomeOfJobs(t)
		home.put(t, "t", "a1")
		home.registry.SetDraining(true)
		syncRegistries(t, away, home)
		away.wantJob(t, "a", "a1", nil)
	})
}
