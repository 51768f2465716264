package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

func TestNewLeaderTakesBackARelayedMessageThatWaitsForAConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		c.RememberRelayed()
		s, _ := subscribe(t, c, 1, Terms{})
		batch := numbered(1, 1)
		f.inlet.Deliver(batch)
		claims := c.Claims([]Delivery{delivery.Of(&batch[0])})
		if got := take(s); len(got) > 0 || len(claims) != 1 || claims[0].Outcome != Returned {
			t.Errorf("the consumer got %v, and the leader %+v", got, claims)
		}
	})
}

func TestStopWaitsUntilASlowLeaderHasFetchedAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		c.RememberRelayed()
		s, _ := subscribe(t, c, 1, Terms{})
		f.inlet.Deliver(numbered(1, 1))
		held := take(s)
		asked := []Delivery{delivery.Of(&held[0])}
		wantWait := func(when string, want bool) {
			t.Helper()
			if time.Sleep(time.Second); c.hasUnstoredAnswers() != want {
				t.Errorf("%s, a stop waits for the leader: %t", when, !want)
			}
		}
		c.Claims(asked)
		wantWait("before the answer", false)
		s.Finish(message.IDs(held), noFailure(t))
		wantWait("before the next poll", true)
		c.Claims(asked)
		wantWait("after that poll", false)
	})
}

func TestStopWaitsOnlyForJobsThatMayBeAnswered(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		watcher, _ := subscribe(t, channelOf(t, s.topic(), "e#ephemeral"), 9, Terms{})
		s.run(Terms{}, "a", "b")
		s.run(Terms{Remote: true}, "c")
		gone, _ := s.run(Terms{}, "d")
		gone.Close()
		wantNow(t, watcher, "a", "b", "c", "d")
		running := 0
		for _, n := range s.RunningJobs() {
			running += n
		}
		if running != 3 || s.InFlight() != 3 || s.BorrowedJobs(0) != 0 {
			t.Errorf("%d jobs run, %d are in flight and %d are borrowed, want 3, 3 and 0", running, s.InFlight(), s.BorrowedJobs(0))
		}
	})
}

func TestStopMakesDeadLettersOnlyOfLastAttemptsThatEndWithIt(t *testing.T) {
	for settings, want := range map[string][]string{
		"max-attempts=1":                  {"a", "b", "remote"},
		"max-attempts=1 durability=fsync": {"a", "b"},
		"max-attempts=1 " + byLetter:      nil,
		"max-attempts=2":                  nil,
	} {
		inScene(t, settings+" dead-letter-topic=dead", func(t *testing.T, s *scene) {
			s.run(Terms{}, "a", "b")
			s.run(Terms{Remote: true}, "remote")
			succeed(t, s.Save())
			s.CutOffJobs(t.Context())
			s.restart()
			wantDelivered(t, s.Broker, "dead", want...)
			if n := s.topic().Holding(); int(n) != 3-len(want) {
				t.Errorf("%d jobs are left beside the letters %q", n, want)
			}
		})
	}
}
