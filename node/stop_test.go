package node

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// beginStop takes the steps of a stop up to its wait for running jobs.
func (n *testNode) beginStop(t *testing.T) {
	t.Helper()
	noError(t, n.broker.Save())
	n.registry.SetStopping()
	n.broker.Refuse(queue.ErrExiting)
}

// wantExiting checks that a publish fails at once, with the error of a stock nsqd.
func (n *testNode) wantExiting(t *testing.T, topic string) {
	t.Helper()
	q, err := n.Topic(topic)
	noError(t, err)
	began := time.Now()
	err = n.Publish(q, []message.Message{{Body: "refused"}})
	if !errors.Is(err, queue.ErrExiting) || err.Error() != queue.ErrExiting.Error() || time.Since(began) > 0 {
		t.Errorf("got %v after %v, want %q at once", err, time.Since(began), queue.ErrExiting)
	}
}

func TestStoppingNodeForwardsUntilItsWaitEnds(t *testing.T) {
	for name, target := range map[string]holder{"with the topic": with("a", "b"), "without the topic": {}} {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, nil, with("a", "b"), target, with("a"), with("a", "b").withoutRelay())
			noError(t, all[0].PauseChannel(t.Context(), "t", "a", true)) // in the whole mesh
			all[0].beginStop(t)
			all[0].put(t, "t", "x", "y@1m")
			all[0].EndForwarding(time.Second)
			all[0].wantExiting(t, "t")
			all[0].wantContents(t)
			all[1].wantContents(t, "t:a 1+1", "t:b 1+1")
		})
	}
}

func TestStoppingNodeRefusesWhereThePlaceMatters(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, *testNode){
		"the topic is paused only here": func(_ *testing.T, n *testNode) { n.broker.FindTopic("t").Pause(true) },
		"a channel is paused only here": func(t *testing.T, n *testNode) { n.channel(t, "t", "a").Pause(true) },
		"the relay is off":              func(_ *testing.T, n *testNode) { n.configure(noRelay) },
		"the target lacks a channel":    func(t *testing.T, n *testNode) { n.channel(t, "t", "b") },
		"the topic is full here": func(t *testing.T, n *testNode) {
			n.configure(policy.Policy{"max-depth": "1"})
			n.put(t, "t", "x")
		},
		"the stop has sent a forwarder away": func(t *testing.T, n *testNode) {
			s := n.forwarder(t)
			n.beginStop(t)
			s.Close()
			time.Sleep(11 * time.Minute)
		},
		"a forwarder has left before a long stop": func(t *testing.T, n *testNode) {
			n.forwarder(t).Close()
			time.Sleep(9 * time.Minute)
			n.beginStop(t)
			time.Sleep(2 * time.Minute)
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			all := meshOf(t, nil, with("a"), with("a"))
			all[1].configure(policy.Policy{"durability": "disk"}) // which is safe enough for each of these
			prepare(t, all[0])
			all[0].beginStop(t)
			all[0].wantExiting(t, "t")
			all[0].wantExiting(t, "t#ephemeral")
			all[1].wantContents(t)
		})
	}
}

func TestStoppingNodeRefusesAtOnceIfNoNodeCanTakeAPublish(t *testing.T) {
	runInBubble(t, "alone", func(t *testing.T) {
		n := meshOf(t, nil, with("a"))[0]
		n.beginStop(t)
		n.wantExiting(t, "t")
	})
	runInBubble(t, "all stop", func(t *testing.T) {
		all := meshOf(t, nil, with("a"), with("a"))
		all[0].beginStop(t)
		all[1].beginStop(t)
		all[0].wantExiting(t, "t")
	})
	runInBubble(t, "the home stops", func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "topic"})
		away.put(t, "t", "x")
		home.beginStop(t)
		home.wantExiting(t, "t")
		away.beginStop(t)
		syncRegistries(t, away, home)
		away.wantExiting(t, "t")
	})
}

func TestStoppingNodeReplacesAndCancelsAtTheHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"replace": "/job"})
		away.channel(t, "t", "a")
		away.beginStop(t)
		away.put(t, "t", `{"job":1}`, `{"job":1}@1m`, `{"job":2}`)
		if got, err := away.Cancel(t.Context(), "t", "2"); got == message.NotFound {
			t.Errorf("the cancel has found no job: %v", err)
		}
		home.wantContents(t, "t:a 0+1")
	})
}

func TestStopWaitsForItsLastForwardsWithinALimit(t *testing.T) {
	const limit = time.Second
	for _, answerTime := range []time.Duration{limit / 2, limit * 3 / 2} {
		synctest.Test(t, func(t *testing.T) {
			all := meshOf(t, nil, with("a"), with("a"))
			from := all[0]
			from.mesh.streams.after = func(string) error { time.Sleep(answerTime); return nil }
			from.beginStop(t)
			answer := make(chan error, 1)
			go func() { answer <- from.publish("x") }()
			synctest.Wait()
			began := time.Now()
			from.EndForwarding(limit)
			from.SendLastAnswers(t.Context())
			waited := time.Since(began).Round(limit / 10)
			if err := <-answer; waited != min(answerTime, limit) || (err == nil) != (answerTime < limit) {
				t.Errorf("with an answer after %v, the stop has waited %v, and the publisher got %v", answerTime, waited, err)
			}
			time.Sleep(answerTime)
		})
	}
}

// The forwarder may be the publisher, and would then copy the message for ever.
func TestStoppingNodeSendsNothingToANodeWithAForwarder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, nil, with("a"), with("a"))
		_, err := all[1].channel(t, "t", "copy").Subscribe(nopConsumer{}, queue.Terms{NoRelay: true})
		noError(t, err)
		all[0].beginStop(t)
		all[0].wantExiting(t, "t")
	})
}
