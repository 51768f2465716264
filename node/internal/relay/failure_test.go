package relay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestSourceNodeLearnsWhoFailedItsMessage(t *testing.T) {
	requeue := func(_ *mesh, s *queue.Subscription, id message.ID) {
		s.Explain(id, queue.Failure{Error: "no such account"})
		s.Requeue([]message.ID{id}, []time.Duration{0}, func(int, error) {})
	}
	for name, c := range map[string]struct {
		fail          func(*mesh, *queue.Subscription, message.ID)
		reason, error string
	}{
		"requeue":    {requeue, "requeued", "no such account"},
		"timeout":    {func(*mesh, *queue.Subscription, message.ID) {}, "timed out", ""},
		"disconnect": {func(_ *mesh, s *queue.Subscription, _ message.ID) { s.Close() }, "timed out", "the consumer disconnected"},
		"rejection": {func(_ *mesh, s *queue.Subscription, id message.ID) {
			s.Explain(id, queue.Failure{Outcome: queue.Rejected, Error: "no such account"})
			s.Requeue([]message.ID{id}, []time.Duration{0}, func(int, error) {})
		}, "rejected", "no such account"},
		"too long a job": {func(_ *mesh, s *queue.Subscription, id message.ID) {
			for inFlight := true; inFlight; time.Sleep(35 * time.Second) {
				s.Touch([]message.ID{id}, func(int, error) { inFlight = false })
			}
		}, "timed out", "not finished within the node's --max-msg-timeout of 1h0m0s, which no touch extends"},
		"broken stream": {func(m *mesh, s *queue.Subscription, id message.ID) {
			m.breakStreams(true)
			requeue(m, s, id)
			m.breakStreams(false)
		}, "requeued", "no such account"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMesh(t, "a", "b")
				defer m.end()
				m.publish("b", "x")
				worker := &consumer{wake: make(chan struct{}, 1)}
				worker.subscription, _ = m.channel("a", "t", "c").Subscribe(worker, queue.Terms{Worker: "pod-7"})
				worker.subscription.SetReady(1)
				id := worker.take()[0].ID
				worker.subscription.SetReady(0)
				c.fail(m, worker.subscription, id)
				time.Sleep(2 * time.Minute)
				got := append(m.channel("b", "t", "c").Errors(), m.channel("a", "t", "c").Errors()...)
				if len(got) != 1 {
					t.Fatalf("got %+v, want one error", got)
				}
				want := api.Failure{Worker: "pod-7", Reason: c.reason, Error: c.error, Count: 1, ID: id.String(), Attempt: 1, AgoMs: got[0].AgoMs}
				want.Connections = 1
				if got[0] != want {
					t.Errorf("got %+v, want %+v", got[0], want)
				}
			})
		})
	}
}

func TestFailureKeepsItsFormat(t *testing.T) {
	wiretest.Constants(t, map[byte]byte{'f': frameFailure})
	f := failure{channel: 1, id: 9, why: queue.Failure{ID: 8, Worker: "w", Error: "e"}}
	if got := string(f.append(nil)); got != "\x01\x09\x08\x01w\x01e" {
		t.Errorf("got %q", got)
	}
	for verdict, end := range map[queue.Outcome]string{queue.Rejected: "\x08", queue.Postponed: "\x09"} {
		if f.why.Outcome = verdict; string(f.append(nil)) != "\x01\x09\x08\x01w\x01e"+end {
			t.Errorf("got %q", f.append(nil))
		}
	}
}
