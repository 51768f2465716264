package model

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

func TestModelKnowsWorkersThatUseHTTP(t *testing.T) {
	receive := func(s *story) (string, *Receipt) {
		s.ExpectReports()
		s.Poll(billing)
		body := s.publish(0, OK)
		s.deliver(body, 1)
		return body, s.Receipt(billing, body)
	}
	tellBoth(t, []twoStories{
		{"a receipt is accepted", "receipt", nil, func(s *story, wrong bool) {
			_, r := receive(s)
			r.Answer(Finish, 0)(either(wrong, Refused, OK))
		}},
		{"unless a fault is in the way", "receipt", nil, func(s *story, wrong bool) {
			_, r := receive(s)
			s.Fault("cut", !wrong)
			r.Answer(Finish, 0)(Unknown)
		}},
		{"a receipt ends with its timeout", "receipt", nil, func(s *story, wrong bool) {
			_, r := receive(s)
			s.wait(s.timeout / 2)
			if !wrong {
				r.Answer(Touch, 0)(OK)
			}
			s.wait(s.timeout * 7 / 10)
			r.Answer(Finish, 0)(OK)
		}},
		{"a receipt does not fit the next delivery", "receipt", nil, func(s *story, wrong bool) {
			body, r := receive(s)
			r.Answer(Postpone, 0)(OK)
			s.deliver(body, 1)
			r.Answer(Finish, 0)(either(wrong, OK, Refused))
		}},
		{"only a crash soon after an answer may undo it", "receipt", Settings{"durability": "fsync"}, func(s *story, wrong bool) {
			s.wait(Settle)
			_, r := receive(s)
			r.Answer(Finish, 0)(OK)
			s.wait(either(wrong, Settle, time.Second))
			s.crash(PowerCut)
			r.Answer(Finish, 0)(OK)
		}},
		{"a stale receipt pays no debt", "lost", nil, func(s *story, wrong bool) {
			_, r := receive(s)
			s.wait(either(wrong, 2*s.timeout, 0))
			r.Answer(Finish, 0)(either(wrong, Refused, OK))
			s.end()
		}},
		{"a postponement costs no attempt", "attempts", nil, func(s *story, wrong bool) {
			body, r := receive(s)
			r.Answer(Postpone, 0)(OK)
			s.deliver(body, either(wrong, 2, 1))
		}},
		{"a postponed job waits", "early", nil, func(s *story, wrong bool) {
			body, r := receive(s)
			r.Answer(Postpone, 3*time.Second)(OK)
			s.wait(either(wrong, 2*time.Second, 3*time.Second))
			s.deliver(body, 1)
		}},
		{"only a rejection lets a node give a job up", "dropped", Settings{"dead-letter-topic": "off"}, func(s *story, wrong bool) {
			body, r := receive(s)
			r.Answer(either(wrong, Fail, Reject), 0)(OK)
			s.report(invariants.Discarded, body)
			s.end()
		}},
		{"without a policy a rejected job is kept", "dropped", nil, func(s *story, wrong bool) {
			body, r := receive(s)
			r.Answer(Reject, 0)(OK)
			s.report(either(wrong, invariants.Discarded, invariants.Dead), body)
		}},
		{"a letter that is made during a move may go along", "invented", nil, func(s *story, wrong bool) {
			body, r := receive(s)
			if over := s.MoveLetters("moved"); wrong {
				over()
			}
			r.Answer(Reject, 0)(OK)
			s.report(invariants.Dead, body)
			s.Delivered(Consumer{Node: 1, Topic: "moved", Channel: "billing"}, body, 1)
		}},
		{"a rejected job does not come again", "again", nil, func(s *story, wrong bool) {
			body, r := receive(s)
			r.Answer(either(wrong, Reject, Fail), 0)(OK)
			s.deliver(body, 2)
		}},
		{"a poll that is hung up gets no job", "hang-up", nil, func(s *story, wrong bool) {
			s.Layout(time.Millisecond, func(int) int { return 0 })
			got := s.HangUp(billing)
			s.wait(either(wrong, 100*time.Millisecond, time.Millisecond))
			got(1)
		}},
	})
}
