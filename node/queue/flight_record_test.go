package queue

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/attempts"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

func wantAttempts(t *testing.T, c *Channel, id message.ID, want ...string) {
	t.Helper()
	var got []string
	for _, r := range c.attemptsOf([]message.ID{id}, &attempts.Reach{}) {
		got = append(got, fmt.Sprintf("%d %s %s %v", r.Attempt, r.Worker, r.Outcome, r.Took.Round(time.Second)))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("got the attempts %q, want %q", got, want)
	}
}

func TestACrashIsRecordedWithItsOwnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		first, _ := subscribe(t, c, 1, Terms{Worker: "a"})
		put(t, c, numbered(1, 1))
		take(first)
		time.Sleep(5 * time.Second)
		wantAttempts(t, c, 1, "1 a running 5s")
		first.Close()
		time.Sleep(5 * time.Second)
		wantAttempts(t, c, 1, "1 a disconnected 5s")
		time.Sleep(time.Minute)
		second, _ := subscribe(t, c, 1, Terms{Worker: "b"})
		second.Finish(message.IDs(take(second)), noFailure(t))
		wantAttempts(t, c, 1, "1 a disconnected 5s", "2 b finished 0s")

		if err := c.remove(); err != nil {
			t.Fatal(err)
		}
		wantAttempts(t, c, 1)
	})
}

func TestOnlyRetainRecordsAFirstSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		s, _ := subscribe(t, c, 1, Terms{Worker: "a"})
		put(t, c, numbered(1, 2))
		s.Finish(message.IDs(take(s)), noFailure(t))
		if c.recorded != nil {
			t.Error("a first success has allocated records")
		}
		c.mu.Lock()
		c.setPolicy(&policy.Limits{Retain: time.Hour})
		c.mu.Unlock()
		s.Finish(message.IDs(take(s)), noFailure(t))
		wantAttempts(t, c, 2, "1 a finished 0s")
	})
}

func TestATouchDoesNotHideTheOldestJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := testChannel(t, testOptions(t)), time.Now()
		s, _ := subscribe(t, c, 3, Terms{})
		for id := range message.ID(3) {
			put(t, c, numbered(id+1, 1))
			take(s)
			time.Sleep(10 * time.Second)
		}
		s.Touch([]message.ID{1}, noFailure(t))
		s.Finish([]message.ID{3}, noFailure(t))
		if got := s.Stats(); got.OldestJobMs != 30_000 || got.UsualJobMs != 10_000 {
			t.Errorf("got %+v", got)
		}
		if got := time.Unix(0, c.stats().OldestInFlight); got.Sub(began).Abs() > 10*time.Millisecond {
			t.Errorf("the oldest delivery is of %v, want %v", got, began)
		}
		s.Finish([]message.ID{1, 2}, noFailure(t))
		if s.Stats().OldestJobMs != 0 || c.stats().OldestInFlight != 0 {
			t.Error("an idle consumer has an oldest job")
		}
	})
}

func TestASuccessAfterAPostponementIsRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		s, _ := subscribe(t, c, 2, Terms{Worker: "a"})
		put(t, c, numbered(1, 1))
		s.Explain(take(s)[0].ID, Failure{Outcome: Postponed})
		s.Requeue([]message.ID{1}, []time.Duration{0}, noFailure(t))
		put(t, c, numbered(2, 1))
		s.Finish(message.IDs(take(s)), noFailure(t))
		wantAttempts(t, c, 1, "1 a finished 0s", "1 a postponed 0s")
		wantAttempts(t, c, 2)
	})
}

func TestErrorsNameAnAdoptedJobByItsOwnID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		s, _ := subscribe(t, c, 1, Terms{Worker: "a"})
		put(t, c, numbered(1, 1))
		job := take(s)[0]
		c.mu.Lock()
		const alias = 1 | aliasBit
		c.contents.inFlight.add(alias, &job, &Subscription{channel: c, zone: remote, closed: true, consumer: &proxy{}}, 0, 0)
		_, slot := c.contents.inFlight.get(alias)
		c.endDelivery(slot, byTimeout, 0, nil)
		c.mu.Unlock()
		if got := c.Errors(); len(got) != 1 || got[0].ID != job.ID.String() {
			t.Errorf("got %+v", got)
		}
	})
}

func TestFirstSuccessesReachBackOnlyToWhenRetainWasSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		policies := map[string]*policy.Limits{}
		b := brokerWithPolicies(t, testOptions(t), policies)
		topic := topicOf(t, b, "t")
		channelOf(t, topic, "c")
		time.Sleep(time.Hour)
		policies["t"] = &policy.Limits{Retain: time.Hour}
		b.Enforce()
		time.Sleep(time.Minute)
		channelOf(t, topic, "later") // neither a new channel nor another change loses any record
		b.Enforce()
		got := b.AttemptsReach()
		topic.Attempts("", nil, &got)
		if want := (attempts.Reach{Failures: time.Hour + time.Minute, FirstSuccesses: time.Minute}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestANewLeaderRecordsNoSuccessForAnEmptiedSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := numbered(1, 1)[0]
		job.Attempts, job.Origin = 2, message.FromRelay
		relay, _ := withSource(t, testOptions(t))
		relay.RememberRelayed()
		relay.mu.Lock()
		relay.contents.suspect(job.ID, 1)
		relay.contents.quarantine.admit(&job)
		relay.mu.Unlock()
		if err := relay.Empty(); err != nil {
			t.Fatal(err)
		}
		claims := delivery.Resolve(relay.Claims([]Delivery{delivery.Of(&job)}))

		leader := testChannel(t, testOptions(t))
		job.Origin = 0
		leader.mu.Lock()
		again := newProxy(leader).adopt(job, claims, nil)
		leader.mu.Unlock()
		if len(again) > 0 {
			t.Error("the emptied job is delivered again")
		}
		wantAttempts(t, leader, job.ID)
	})
}
