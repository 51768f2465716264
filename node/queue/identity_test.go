package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestMessagesWithOneIDAreAnsweredApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, f := withSource(t, testOptions(t))
		s, _ := subscribe(t, c, 5, Terms{})
		f.inlet.Deliver([]message.Message{{ID: 1, Body: "of a", Source: 1}, {ID: 1, Body: "of b", Source: 2}})
		got := take(s)
		put(t, c, []message.Message{{ID: 1, Body: "own", Timestamp: 1}, {ID: 1, Body: "own", Timestamp: 2}})
		got = append(got, take(s)...)
		wantBodies(t, bodiesOf(got), "of a", "of b", "own", "own")

		ids := message.IDs(got)
		s.Touch(ids[2:], noFailure(t))
		s.Finish([]message.ID{ids[0], ids[2]}, noFailure(t))
		s.Requeue([]message.ID{ids[1], ids[3]}, []time.Duration{time.Hour, 0}, noFailure(t))
		f.wantAnswers(Answer{ID: 1, Source: 1, Outcome: Finished}, Answer{ID: 1, Source: 2, Outcome: Requeued, Delay: time.Hour})
		if again := take(s); len(again) != 1 || again[0].ID != 1 || again[0].Timestamp != 2 {
			t.Errorf("got %v, want the requeued message under its own id", again)
		}
	})
}

func TestTransferMovesAllMessagesWithOneID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testChannel(t, testOptions(t))
		const count = 3 * MoveMessages
		for i := range int64(count) {
			m := message.Message{ID: 1, Timestamp: i + 1, Body: "x"}
			if i >= 10 {
				m.Due = time.Now().Add(time.Hour).UnixNano()
			}
			put(t, c, []message.Message{m})
		}
		s, _ := subscribe(t, c, 5, Terms{})
		take(s)
		c.setPauseReason(suspended, true)
		var moved []message.Message
		_, err := c.Transfer(func(batch []message.Message) error {
			moved = append(moved, batch...)
			return nil
		}, true)
		if err != nil || len(moved) != count || len(identities(moved)) != count {
			t.Errorf("moved %d messages, %d different ones, want %d: %v", len(moved), len(identities(moved)), count, err)
		}
	})
}

func identities(batch []message.Message) map[identity]bool {
	set := make(map[identity]bool, len(batch))
	for i := range batch {
		set[identityOf(&batch[i])] = true
	}
	return set
}
