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
