package model

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

func TestModelKnowsWhatFollowsADisconnect(t *testing.T) {
	abandonTwo := func(s *story) (first, second string) {
		ended := s.Connect(billing)
		s.wait(Settle)
		first, second = s.publish(0, OK), s.publish(0, OK)
		s.Delivered(billing, first, 1)
		s.Delivered(billing, second, 1)
		ended()
		s.wait(2 * transit)
		return first, second
	}
	tellBoth(t, []twoStories{
		{"nothing stays in flight", "depth", Settings{"requeue-on-disconnect": "true"}, func(s *story, wrong bool) {
			abandonTwo(s)
			s.checkRequeued(s.topic("orders"), "orders", "billing", either(wrong, Counts{InFlight: 2}, Counts{Waiting: 2}))
		}},
		{"a suspect is given up only alone", "dropped", Settings{"max-attempts": "2", "dead-letter-topic": "off"}, func(s *story, wrong bool) {
			first, second := abandonTwo(s)
			s.Connect(billing)
			s.wait(s.timeout)
			s.Delivered(billing, first, 2)
			if !wrong {
				s.Finished(billing, first)
			}
			s.report(invariants.Sent, second)
			s.report(invariants.Sent, second)
			s.Delivered(billing, second, 2)
			s.wait(s.timeout)
			s.report(invariants.Discarded, second)
		}},
	})
}
