package queue

import (
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

func wantClaims(t *testing.T, c *Channel, asked []message.Message, want map[string]Outcome) {
	t.Helper()
	got := map[string]Outcome{}
	for _, m := range asked {
		for _, claim := range delivery.Resolve(c.Claims([]Delivery{delivery.Of(&m)})) {
			got[m.Body] = claim.Outcome
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the claims %v, want %v", got, want)
	}
}

func TestNodeTellsANewLeaderWhatBecameOfRelayedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, source := withSource(t, testOptions(t))
		c.RememberRelayed()
		s, _ := subscribe(t, c, 9, Terms{})
		batch := bodies(1, "a", "b", "c", "d")
		source.inlet.Deliver(batch[:3])
		ids := message.IDs(wantNow(t, s, "a", "b", "c"))
		s.Finish(ids[:1], noFailure(t))
		requeueNow(t, s, ids[1:2])
		source.inlet.Deliver(batch[3:])
		wantClaims(t, c, batch, map[string]Outcome{"a": Finished, "b": Requeued, "c": Touched, "d": Returned})
		wantNow(t, s)

		source.inlet.Deliver(batch[3:]) // a returned attempt has the same number again
		wantNow(t, s, "d")
		s.Close()
		wantClaims(t, c, batch, map[string]Outcome{"a": Finished, "b": Requeued})
		c.ForgetAnswers()
		wantClaims(t, c, batch, nil)
	})
}

func TestWorkersKeepTheirJobsWhenTheJournalGoes(t *testing.T) {
	inScene(t, "durability=fsync", func(t *testing.T, s *scene) {
		s.fill("a", "b")
		c, sub := s.channel(), s.worker(Terms{})
		running := wantNow(t, sub, "a", "b")
		s.fill("c")
		synctest.Wait()
		c.RemoveStore(c.contents.storeOf(running[0].Origin).Store)
		wantNow(t, sub)
		finishAll(t, sub, running[:1])
		if !c.hasUnstoredAnswers() || s.BorrowedJobs(0) != 1 {
			t.Error("a stop would not wait for the next leader, or not for the running job")
		}
		wantClaims(t, c, running, map[string]Outcome{"a": Finished, "b": Touched})
		s.restart() // nobody has taken those answers to the journal
		s.wantLeft("a", "b", "c")
	}, claiming(new(atomic.Pointer[Claim])))
}
