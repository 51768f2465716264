package durable

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func requeueAs(t *testing.T, s *queue.Subscription, m message.Message, verdict queue.Outcome, delay time.Duration) {
	s.Explain(m.ID, queue.Failure{Outcome: verdict, Error: "why"})
	s.Requeue([]message.ID{m.ID}, []time.Duration{delay}, noFailure(t))
}

// wantFirstAttemptAfter expects the first attempt at a1 after about a delay, and nothing before it.
func wantFirstAttemptAfter(t *testing.T, s *queue.Subscription, delay time.Duration) message.Message {
	t.Helper()
	time.Sleep(delay - 2*time.Second)
	wantNow(t, s)
	time.Sleep(4 * time.Second)
	m := wantNow(t, s, "a1")[0]
	if m.Attempts != 1 {
		t.Errorf("got attempt %d, want 1", m.Attempts)
	}
	return m
}

func TestPostponingIsNeitherAnAttemptNorAFailure(t *testing.T) {
	for _, storage := range []string{"", "durability=disk ", byLetter, byLetter + "key-in-flight=2 "} {
		settings := storage + "max-attempts=1 retry-delay=5h"
		withKeys(t, settings, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			s := subscribe(t, c, 10)
			putBodies(t, tp, "a1")
			m := wantNow(t, s, "a1")[0]
			for _, delay := range []time.Duration{3 * time.Second, time.Hour, 3 * time.Second} {
				requeueAs(t, s, m, queue.Postponed, delay)
				m = wantFirstAttemptAfter(t, s, delay)
			}
			if got := b.stats(c); got.PostponeCount != 3 || got.RequeueCount != 0 || len(c.Errors()) != 0 {
				t.Errorf("%s: got %+v and the errors %+v", settings, got, c.Errors())
			}
		})
	}
}

func TestRejectedMessageIsGivenUpAtOnce(t *testing.T) {
	for settings, want := range map[string]api.Lost{
		"retry-delay=1s":                                   {DeadLettered: 1},
		"dead-letter-topic=off":                            {Discarded: 1},
		byLetter + "dead-letter-topic=off":                 {Discarded: 1},
		"dead-letter-topic=dead":                           {DeadLettered: 1},
		byLetter + "dead-letter-topic=dead max-attempts=9": {DeadLettered: 1},
	} {
		withKeys(t, settings, func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			s := subscribe(t, c, 1)
			putBodies(t, tp, "a1", "a2")
			requeueAs(t, s, wantNow(t, s, "a1")[0], queue.Rejected, time.Hour)
			time.Sleep(time.Second)
			wantNow(t, s, "a2")
			if got := b.stats(c); got.Lost != want || got.Deferred != 0 {
				t.Errorf("%s: got %+v, want %+v", settings, got, want)
			}
		})
	}
}

func TestVerdictsOutliveTheLeader(t *testing.T) {
	// old is a consumer on the node that has lost the journal. It has postponed m once, and holds it again.
	type scene struct {
		old, next *queue.Subscription
		m         message.Message
		channel   *queue.Channel
	}
	for name, test := range map[string]func(*testing.T, scene){
		"postponed": func(t *testing.T, s scene) {
			requeueAs(t, s.old, s.m, queue.Postponed, 20*time.Second)
			wantFirstAttemptAfter(t, s.next, 20*time.Second)
		},
		"rejected": func(t *testing.T, s scene) {
			requeueAs(t, s.old, s.m, queue.Rejected, 0)
			time.Sleep(time.Second)
			wantNow(t, s.next, "a2")
			if got := s.channel.Errors(); len(got) != 1 || got[0].Reason != "rejected" || got[0].Error != "why" {
				t.Errorf("got the errors %+v", got)
			}
		},
		"failed": func(t *testing.T, s scene) {
			requeueAs(t, s.old, s.m, queue.Requeued, 0)
			time.Sleep(time.Second)
			if m := wantNow(t, s.next, "a1")[0]; m.Attempts != 2 {
				t.Errorf("got attempt %d, want 2", m.Attempts)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFailover(t)
				m := f.postponeAndMove(t)
				test(t, scene{f.consumers[0], f.consumers[1], m, f.channels[1]})
			})
		})
	}
}

func TestAnOldPostponementDoesNotFreeAKeyAfterAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFailover(t)
		f.claims = func(asked []queue.Delivery) (all []queue.Claim) { // the consumer that has it now cannot be asked
			for _, d := range asked {
				all = append(all, queue.Claim{Delivery: d, Outcome: queue.Requeued, Verdict: queue.Postponed, Ago: time.Hour})
			}
			return all
		}
		f.postponeAndMove(t)
		wantFirstAttemptAfter(t, f.consumers[1], time.Minute-time.Second)
	})
}

// failover is two nodes with a consumer each, and a replicated topic with keys.
type failover struct {
	group     fakeGroup
	brokers   []*testBroker
	members   []*fakeReplica
	channels  []*queue.Channel
	consumers []*queue.Subscription
	claims    func([]queue.Delivery) []queue.Claim
}

func newFailover(t *testing.T) *failover {
	f := &failover{}
	for range 2 {
		b := durableBroker(t, t.TempDir(), limitsOf(t, byLetter+"replicas=3 dead-letter-topic=off"), func(o *queue.Options) {
			o.Claims = func(_, _ string, asked []queue.Delivery) []queue.Claim { return f.claims(asked) }
		})
		_, c := durableChannel(t, b, "orders", "billing")
		s, err := c.Subscribe(polling{}, queue.Terms{Worker: "w"})
		must(t, err)
		s.SetReady(10)
		f.brokers, f.members = append(f.brokers, b), append(f.members, f.group.follow(t, b))
		f.channels, f.consumers = append(f.channels, c), append(f.consumers, s)
	}
	f.claims = f.channels[0].Claims
	return f
}

// postponeAndMove has the first consumer postpone a1 and get it again. It returns a second after the journal has moved.
func (f *failover) postponeAndMove(t *testing.T) message.Message {
	f.members[0].lead(t, f.brokers[0], true)
	putBodies(t, topicOf(t, f.brokers[0], "orders"), "a1", "a2")
	s := f.consumers[0]
	requeueAs(t, s, wantNow(t, s, "a1")[0], queue.Postponed, 3*time.Second)
	m := wantFirstAttemptAfter(t, s, 3*time.Second)
	moveJournal(t, &f.group, f.members, f.brokers, 0)
	time.Sleep(time.Second)
	wantNow(t, f.consumers[1])
	return m
}
