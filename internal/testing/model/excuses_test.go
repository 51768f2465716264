package model

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

func TestEachExcuseQuotesTheManual(t *testing.T) {
	markup := regexp.MustCompile(`\]\([^)]*\)|\[|\*\*`)
	for _, e := range excuses {
		page, err := os.ReadFile("../../../docs/" + e.page)
		if err != nil {
			t.Fatal(err)
		}
		if text := strings.Join(strings.Fields(markup.ReplaceAllString(string(page), "")), " "); !strings.Contains(text, e.sentence) {
			t.Errorf("docs/%s no longer says %q. If it was only reworded, quote the new words; otherwise remove the excuse %q",
				e.page, e.sentence, e.name)
		}
	}
}

func TestExcusesAreNoWiderThanTheirSentences(t *testing.T) {
	tellBoth(t, []twoStories{
		{"a local delete spares a home on another node", "lost", Settings{"key": "topic"}, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.DeleteLocally(2, "orders", "billing", map[string]bool{body: wrong})(OK)
			s.end()
		}},
		{"a local delete of a topic leaves other nodes their channels", "lost", nil, func(s *story, wrong bool) {
			s.Create(1, "orders", "audit")(OK)
			s.DeleteLocally(either(wrong, 2, 1), "orders", "", nil)(OK)
			s.Finished(billing, s.publish(0, OK))
			s.end()
		}},
		{"a crash spares what its node has forwarded", "lost", nil, func(s *story, wrong bool) {
			s.Drain(1)
			s.Reported(2, invariants.Queue{Topic: "orders"}, invariants.Stored, s.publish(0, OK))
			s.Down(either(wrong, 1, 2), Kill)
			s.end()
		}},
		{"a safer policy protects the backlog", "lost", nil, func(s *story, wrong bool) {
			s.ExpectReports()
			s.publish(0, OK)
			s.SetPolicy(1, "orders", Settings{"durability": "fsync"})(OK)
			s.wait(either(wrong, Recovery, time.Millisecond))
			s.crash(PowerCut)
			s.end()
		}},
		{"a node that is back no longer lets a topic survive its delete", "deleted", nil, func(s *story, wrong bool) {
			s.Publish(1, "new", []string{"x"}, 0)(OK, "")
			if s.Down(2, Kill); wrong {
				s.Up(2)
				s.wait(Recovery)
				s.Down(2, Stop)
			}
			s.Delete(1, "new", "")(OK)
			s.Up(2)
			s.wait(Recovery)
			s.Delivered(Consumer{1, "new", "billing"}, "x", 1)
		}},
	})
}

func TestOnlyAPauseThatLastsOrAMissingRelayKeepsMessagesFromAConsumer(t *testing.T) {
	s := newStory(Settings{"relay": "false"})
	for _, paused := range []bool{true, false} {
		s.Pause(1, "orders", "billing", paused)(OK)
		s.wait(Settle)
		if own, other := s.MustServe(billing, 1), s.MustServe(billing, 2); own == paused || other {
			t.Errorf("paused: %t; its own node must serve: %t, another: %t", paused, own, other)
		}
	}
}

func TestSharesCountTheExcusedMessagesThatNeverCame(t *testing.T) {
	s := newStory(nil)
	survivor := s.publish(0, OK)
	s.publish(0, OK)
	s.crash(Kill)
	s.Finished(billing, survivor)
	const why = "it was in memory at a crash"
	if got := s.Shares(); got.Excused[why] != 2 || got.Missing[why] != 1 || len(got.Excused) != 1 {
		t.Errorf("got %v excused and %v missing, want 2 and 1 because %s", got.Excused, got.Missing, why)
	}
}
