package relay

import (
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestRelayedMessageIsTakenBackOnce(t *testing.T) {
	for name, nodes := range map[string][]string{
		"at its source":           {"source"},
		"at its worker's node":    {"other"},
		"source first":            {"source", "other"},
		"its worker's node first": {"other", "source"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMesh(t, "source", "other")
				defer m.end()
				m.publish("source", "x")
				worker := m.consume("other", 1) // it gets the message again only if its slot is freed
				worker.take()
				var again []message.Message
				taken := 0
				for _, node := range nodes {
					taken += m.channel(node, "t", "c").Reclaim(queue.Reclaim{OnlyOwn: len(nodes) > 1})
					again = append(again, worker.take()...)
				}
				if taken != 1 || len(again) != 1 || again[0].Attempts != 2 {
					t.Fatalf("%d were taken back, and then came %+v; want one, in its second attempt", taken, again)
				}
				for node, want := range map[string]int64{"source": 1, "other": 0} {
					if got := m.nodes[node].broker.Load().Stats("t", "c")[0].Channels[0].RequeueCount; got != want {
						t.Errorf("%s counts %d requeues, want %d", node, got, want)
					}
				}
				if blamed := m.channel("source", "t", "c").Errors(); len(blamed) > 0 {
					t.Errorf("the worker is blamed: %+v", blamed)
				}

				late := queue.Delivery{ID: again[0].ID, Published: again[0].Timestamp, Attempt: 1}
				m.channel("other", "t", "c").ForgetRelayed([]queue.Delivery{late})
				worker.subscription.Finish(message.IDs(again), noFailure(t))
			})
		})
	}
}

func TestRefundedAttemptOutlastsTheEndOfTheOneBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "source", "other")
		defer m.end()
		m.policy.Store(&policy.Limits{MaxAttempts: 1})
		worker := m.consume("other", 2) // with room for the next delivery, which has the same attempt
		m.publish("source", "x")
		worker.take()
		for _, rc := range m.nodes["source"].relay.sessions["other"].consumers {
			rc.mu.Lock() // the release comes in the middle of a pull
			m.channel("source", "t", "c").Reclaim(queue.Reclaim{})
			rc.pulled = 1
			rc.subscription.Ask(1, nil)
			rc.answerPull((*stream).send)
			again := worker.take()
			rc.mu.Unlock()
			if len(again) != 1 || again[0].Attempts != 1 {
				t.Fatalf("after the release came %+v, want the first attempt again", again)
			}
			synctest.Wait()
			worker.subscription.Finish(message.IDs(again), noFailure(t))
		}
	})
}

func TestSeveralMessagesAreTakenBackTogether(t *testing.T) {
	for _, node := range []string{"source", "other"} {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t, "source", "other")
			defer m.end()
			m.publish("source", "a", "b", "c")
			m.publish("other", "d", "e")
			worker := m.consume("other", 5) // it gets them again only if their slots are freed
			takeAll := func() (all []message.Message) {
				for some := worker.take(); len(some) > 0; some = worker.take() {
					all = append(all, some...)
				}
				return all
			}
			held, want := len(takeAll()), map[string]int{"source": 3, "other": 5}[node]
			taken := m.channel(node, "t", "c").Reclaim(queue.Reclaim{})
			if again := takeAll(); held != 5 || taken != want || len(again) != want {
				t.Errorf("%s took back %d of %d messages, and %d came again; want %d", node, taken, held, len(again), want)
			}
		})
	}
}
