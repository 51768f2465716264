package node

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var groupedTopics = []string{"t1", "t2", "t3"}

// withOrderedTopics runs a test with two nodes. The second is the home of groupedTopics, which have one message each.
func withOrderedTopics(t *testing.T, test func(t *testing.T, away, home *testNode, streams *testStreams)) {
	synctest.Test(t, func(t *testing.T) {
		away, home, streams := awayAndHome(t, policy.Policy{"key": "body"})
		setPolicy(t, away, home, "t*", policy.Policy{"key": "body", "home": "2"})
		for _, topic := range groupedTopics {
			away.put(t, topic, "first")
		}
		test(t, away, home, streams)
	})
}

func setPolicy(t *testing.T, away, home *testNode, pattern string, p policy.Policy) {
	t.Helper()
	_, err := home.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: pattern, Set: p})
	must(t, err)
	syncRegistries(t, away, home)
	away.policies.Apply()
}

var errNotStarted = errors.New("the batch has not joined the group")

// publishTogether publishes a message to each of groupedTopics in one group, and returns their results.
func (n *testNode) publishTogether() []error {
	var g queue.PutGroup
	results := slices.Repeat([]error{errNotStarted}, len(groupedTopics))
	for i, topic := range groupedTopics {
		n.StartPublish(&g, n.broker.FindTopic(topic), []message.Message{{Body: "next"}}, func(err error) { results[i] = err })
	}
	g.Wait()
	return results
}

func wantResults(t *testing.T, got []error, want ...error) {
	t.Helper()
	if !slices.EqualFunc(got, want, errors.Is) {
		t.Errorf("got the results %q, want %q", got, want)
	}
}

func (n *testNode) wantContents(t *testing.T, want ...string) {
	t.Helper()
	if got := n.contents(); !slices.Equal(got, want) {
		t.Errorf("the node has %q, want %q", got, want)
	}
}

func TestBatchesForOneHomeShareAWrite(t *testing.T) {
	withOrderedTopics(t, func(t *testing.T, away, home *testNode, streams *testStreams) {
		var writes atomic.Int32
		streams.before = func(string) error {
			writes.Add(1)
			return nil
		}
		wantResults(t, away.publishTogether(), nil, nil, nil)
		home.wantContents(t, "t1 2", "t2 2", "t3 2")
		if writes.Load() != 1 {
			t.Errorf("they took %d writes, want 1", writes.Load())
		}
	})
}

func TestHomeRefusesOneBatchOfAGroupAndStoresTheOthers(t *testing.T) {
	withOrderedTopics(t, func(t *testing.T, away, home *testNode, _ *testStreams) {
		setPolicy(t, away, home, "t2", policy.Policy{"max-depth": "1"})
		wantResults(t, away.publishTogether(), nil, queue.ErrFull, nil)
		home.wantContents(t, "t1 2", "t2 1", "t3 2")
	})
}

func TestGroupOfUnknownOutcomeIsNotSentAgain(t *testing.T) {
	withOrderedTopics(t, func(t *testing.T, away, home *testNode, streams *testStreams) {
		loseNextAnswer(streams)
		wantResults(t, away.publishTogether(), queue.ErrNoQuorum, queue.ErrNoQuorum, queue.ErrNoQuorum)
		synctest.Wait()
		home.wantContents(t, "t1 2", "t2 2", "t3 2")
	})
}

func TestDeclinedBatchesOfAGroupLookForTheirHomeAgain(t *testing.T) {
	withOrderedTopics(t, func(t *testing.T, away, home *testNode, streams *testStreams) {
		home.broker.Refuse(queue.ErrDraining)
		streams.after = func(string) error { // it has declined once
			home.broker.Refuse(nil)
			return nil
		}
		wantResults(t, away.publishTogether(), nil, nil, nil)
		home.wantContents(t, "t1 2", "t2 2", "t3 2")
	})
}

func TestGroupLeavesBatchesThatNeedMoreToPublish(t *testing.T) {
	withOrderedTopics(t, func(t *testing.T, away, home *testNode, _ *testStreams) {
		away.channel(t, "t1", "unheard")
		setPolicy(t, away, home, "t2", policy.Policy{"dedupe": "body"})
		wantResults(t, away.publishTogether(), errNotStarted, errNotStarted, nil)
	})
}
