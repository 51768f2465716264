package model

import (
	"testing"
	"time"
)

// sendAndHear publishes a message with an id, as a publisher that is told about duplicates.
func (s *story) sendAndHear(id string, leftOut bool) string {
	body := s.body("a", id)
	end := s.Publish(1, "orders", []string{body}, 0)
	s.Told(body, leftOut)
	end(OK, "")
	return body
}

func TestTheModelObjectsToWrongAnswersAboutFields(t *testing.T) {
	once := Settings{"dedupe": "/id", "dedupe-max-ids": "2", "require-fields": "true", "replicas": "3"}
	tellBoth(t, []twoStories{
		{"an id stays until enough others have come", "duplicate", once, func(s *story, wrong bool) {
			s.handle(s.send("a", "1", OK), 1)
			s.handle(s.send("a", "2", OK), 1)
			if !wrong {
				s.handle(s.send("a", "3", OK), 1)
			}
			s.handle(s.send("a", "1", OK), 1)
		}},
		{"only a repeat is said to be left out", "duplicate", once, func(s *story, wrong bool) {
			s.send("a", "1", OK)
			s.sendAndHear(either(wrong, "2", "1"), true)
		}},
		{"what is not said to be left out arrives", "lost", once, func(s *story, wrong bool) {
			s.handle(s.send("a", "1", OK), 1)
			s.sendAndHear("1", !wrong)
			s.end()
		}},
		{"a body without a required field is refused", "limit", once, func(s *story, wrong bool) {
			s.wait(time.Minute)
			s.send("a", "", either(wrong, OK, Refused))
		}},
	})
}
