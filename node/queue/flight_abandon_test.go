package queue

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestJobsOfAnotherNodeComeAgainInTime(t *testing.T) {
	type lent struct {
		*Subscription
		ids []message.ID
	}
	for _, c := range []struct {
		settings string
		end      func(lent)
		after    time.Duration
	}{
		{"", func(l lent) { l.TimeOut(l.ids) }, 0},
		{"", func(l lent) { l.Return(append([]message.ID{0}, l.ids...)) }, 0},
		{"", func(l lent) { l.Abandon(l.ids, []time.Duration{9 * time.Second, 9 * time.Second}) }, 9 * time.Second},
		{"", func(l lent) { l.Abandon(l.ids, []time.Duration{time.Hour, time.Hour}) }, time.Minute},
		{"", func(l lent) { l.SetTimeout(2 * time.Minute) }, 2 * time.Minute},
		{"", func(l lent) { l.SetTimeout(time.Second) }, time.Minute},
		{"", func(l lent) { l.AbandonAll(); l.SetTimeout(time.Hour) }, time.Minute},
		{"requeue-on-disconnect=true", lent.AbandonAll, 0},
	} {
		inScene(t, c.settings, func(t *testing.T, s *scene) {
			node, ids := s.run(Terms{Remote: true}, "a", "b")
			c.end(lent{node, ids})
			sub := s.worker(Terms{})
			if c.after > 0 {
				time.Sleep(c.after - time.Second)
				wantNow(t, sub)
				time.Sleep(2 * time.Second)
			}
			wantNow(t, sub, "a", "b")
		})
	}
}

func TestLastAttemptsThatAnOperatorTakesBackAreNotDropped(t *testing.T) {
	inEveryScene(t, "max-attempts=1", func(t *testing.T, s *scene) {
		node, ids := s.run(Terms{Remote: true}, "a", "b", "c")
		_, err := s.channel().ReleaseOwn(ids[:1])
		succeed(t, err)
		node.Explain(ids[1], Failure{Outcome: Reclaimed})
		requeueNow(t, node, ids[1:])
		s.wantLeft("a", "b")
	})
}
