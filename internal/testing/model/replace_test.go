package model

import (
	"fmt"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// beginJob begins the publish of a message of the job "j".
func (s *story) beginJob() (body string, end func(Outcome, string)) {
	s.ExpectReports()
	s.published++
	body = Fields{Name: fmt.Sprint("m", s.published), Job: "j"}.Body()
	return body, s.Publish(1, "orders", []string{body}, 0)
}

func (s *story) job(o Outcome) string {
	s.Fault("cut", o != OK)
	body, end := s.beginJob()
	end(o, "")
	s.wait(time.Millisecond)
	return body
}

func (s *story) cancel(answer string) {
	s.wait(time.Millisecond)
	s.Cancel(1, "orders", "j")(OK, answer)
}

func TestTheModelObjectsToWrongReplacements(t *testing.T) {
	replacing := Settings{"replace": "/job", "replicas": "3"}
	tellBoth(t, []twoStories{
		{"an OK ends the old message, also through a crash", "replaced", replacing, func(s *story, wrong bool) {
			old := s.job(OK)
			s.job(either(wrong, OK, Unknown))
			s.crash(PowerCut)
			s.deliver(old, 1)
		}},
		{"only a replay brings a cancelled message back", "replaced", replacing, func(s *story, wrong bool) {
			old := s.job(OK)
			if s.cancel(Cancelled); !wrong {
				s.Replay("orders", "billing", Start)(OK)
			}
			s.deliver(old, 1)
		}},
		{"the old message is not gone without the new one", "lost", replacing, func(s *story, wrong bool) {
			s.job(OK)
			if next := s.job(Unknown); !wrong {
				s.deliver(next, 1)
				s.Finished(billing, next)
			}
			s.end()
		}},
		{"of two at once, one stays", "lost", replacing, func(s *story, wrong bool) {
			first, end := s.beginJob()
			s.job(OK)
			if end(OK, ""); !wrong {
				s.deliver(first, 1)
				s.Finished(billing, first)
			}
			s.end()
		}},
		{"a waiting job is known", "cancel", replacing, func(s *story, wrong bool) {
			s.job(OK)
			s.cancel(either(wrong, UnknownJob, Cancelled))
		}},
		{"a waiting job does not run", "cancel", replacing, func(s *story, wrong bool) {
			s.job(OK)
			s.cancel(either(wrong, Running, Cancelled))
		}},
		{"a job in flight runs", "cancel", replacing, func(s *story, wrong bool) {
			s.deliver(s.job(OK), 1)
			s.cancel(either(wrong, Cancelled, Running))
		}},
		{"a job is cancelled once", "cancel", replacing, func(s *story, wrong bool) {
			s.job(OK)
			s.cancel(Cancelled)
			s.cancel(either(wrong, Cancelled, UnknownJob))
		}},
	})
}

func TestOnlyAJobThatMeetsTheNewPolicyMayStayOutsideTheHome(t *testing.T) {
	replicated := Settings{"replicas": "3"}
	setReplace := func(s *story) { s.SetPolicy(1, "orders", Settings{"replicas": "3", "replace": "/job"})(OK) }
	publishAround := func(s *story, meanwhile func(*story)) string {
		body, end := s.beginJob()
		meanwhile(s)
		s.report(invariants.Stored, body)
		end(OK, "")
		return body
	}
	nothing := func(*story) {}
	replaceAndDeliver := func(s *story, old string) {
		s.wait(Recovery)
		s.job(OK)
		s.deliver(old, 1)
	}
	tellBoth(t, []twoStories{
		{"an earlier job moves", "replaced", replicated, func(s *story, wrong bool) {
			old := publishAround(s, either(wrong, nothing, setReplace))
			if wrong {
				setReplace(s)
			}
			replaceAndDeliver(s, old)
		}},
		{"a later job goes to the home", "replaced", replicated, func(s *story, wrong bool) {
			setReplace(s)
			s.wait(transit + either(wrong, time.Millisecond, -time.Millisecond))
			replaceAndDeliver(s, publishAround(s, nothing))
		}},
		{"it moves with the backlog of its node", "replaced", replicated, func(s *story, wrong bool) {
			s.Publish(either(wrong, 1, 2), "orders", []string{"backlog"}, 0)(OK, "")
			replaceAndDeliver(s, publishAround(s, setReplace))
		}},
		{"the next policy moves it", "replaced", replicated, func(s *story, wrong bool) {
			old := publishAround(s, setReplace)
			if s.wait(Recovery); wrong {
				setReplace(s)
			}
			replaceAndDeliver(s, old)
		}},
		{"a topic with a key has its home already", "replaced", replicated, func(s *story, wrong bool) {
			if wrong {
				s.SetPolicy(1, "orders", Settings{"replicas": "3", "key": "topic"})(OK)
				s.wait(Recovery)
			}
			replaceAndDeliver(s, publishAround(s, setReplace))
		}},
	})
}

func TestOnlyAJobThatIsReplacedAsItsTopicBeginsMayMissTheHistory(t *testing.T) {
	tell := func(s *story, isTopicNew, overlaps bool) {
		s.Delete(1, "orders", "")(OK)
		s.wait(Recovery)
		s.Declare(1, "orders", "billing")(OK)
		s.Declare(1, "orders", "audit")(OK)
		if !isTopicNew {
			s.Create(1, "orders", "audit")(OK)
		}
		s.wait(Recovery)
		_, endOld := s.beginJob()
		if !overlaps {
			endOld(OK, "")
		}
		latest, end := s.beginJob()
		if end(OK, ""); overlaps {
			endOld(OK, "")
		}
		s.wait(Recovery)
		s.History("orders")([]string{latest})
	}
	retaining := Settings{"replace": "/job", "retain": "1h"}
	tellBoth(t, []twoStories{
		{"an older topic", "history", retaining, func(s *story, wrong bool) { tell(s, !wrong, true) }},
		{"a later replacement", "history", retaining, func(s *story, wrong bool) { tell(s, true, !wrong) }},
	})
}
