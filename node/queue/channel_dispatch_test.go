package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func wantWithheld(t *testing.T, s *Subscription, want string) {
	t.Helper()
	if got := s.Stats().Withheld; got != want {
		t.Errorf("the consumer's reason is %q, want %q", got, want)
	}
	if want != "" {
		want = "a consumer is " + want
	}
	if got := s.channel.stats().Withheld; got != want {
		t.Errorf("the channel's reason is %q, want %q", got, want)
	}
}

func TestProbationIsShownWhileItLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		put(t, c, numbered(1, 9))
		healthy, _ := subscribe(t, c, 1, Terms{})
		healthy.Finish(message.IDs(take(healthy)), noFailure(t))
		take(healthy)
		failing, _ := subscribe(t, c, 5, Terms{})
		for _, id := range message.IDs(take(failing)) {
			wantWithheld(t, failing, "")
			time.Sleep(100 * time.Millisecond)
			failing.Requeue([]message.ID{id}, []time.Duration{0}, noFailure(t))
		}
		wantWithheld(t, failing, "slowed after 5 failures in a row")
		time.Sleep(4 * time.Second)
		wantWithheld(t, failing, "")
	})
}

func TestALimitAfterTimeoutsIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		put(t, c, numbered(1, 10))
		slow, _ := subscribe(t, c, 10, Terms{MsgTimeout: time.Minute})
		for _, id := range message.IDs(take(slow))[:2] {
			time.Sleep(25 * time.Second)
			slow.Finish([]message.ID{id}, noFailure(t))
		}
		wantWithheld(t, slow, "")
		time.Sleep(11 * time.Second)
		wantWithheld(t, slow, "limited to 1 after timeouts, and still holds 8 that timed out")
	})
}

func TestAConsumerThatIsReservedForSuspectsIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, first, _ := afterCrash(t)
		wantWithheld(t, first, "reserved for messages that may have crashed a worker")
	})
}
