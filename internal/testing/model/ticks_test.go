package model

import (
	"testing"
	"time"
)

func scheduleOf(entries ...Entry) Schedule { return Schedule{entries, Storage{Replicated: true}} }

func TestTheModelObjectsToWrongTicks(t *testing.T) {
	const hour = time.Hour
	hourly := func(tell func(s *story, wrong bool)) func(*story, bool) {
		return func(s *story, wrong bool) {
			s.SetSchedule(1, scheduleOf(Entry{Every: hour}))(OK)
			s.wait(2 * hour)
			tell(s, wrong)
		}
	}
	tellBoth(t, []twoStories{
		{"none from the past", "invented", nil, hourly(func(s *story, wrong bool) { s.Ticked(Tick{At: either(wrong, 0, hour)}, "a", hour) })},
		{"none before its time", "early", nil, hourly(func(s *story, wrong bool) { s.Ticked(Tick{At: either(wrong, 3*hour, hour)}, "a", hour) })},
		{"only the latest", "limit", nil, hourly(func(s *story, wrong bool) { s.Ticked(Tick{At: either(wrong, hour, 2*hour)}, "a", s.clock) })},
		{"each once", "duplicate", nil, hourly(func(s *story, wrong bool) {
			s.Ticked(Tick{At: hour}, "a", hour)
			s.Ticked(Tick{At: hour}, either(wrong, "b", "a"), hour)
		})},
		{"the latest comes", "lost", nil, hourly(func(s *story, wrong bool) {
			s.ExpectTicks()
			s.wait(Settle)
			s.ExpectTicks()
			s.Ticked(Tick{At: either(wrong, hour, 2*hour)}, "a", 2*hour)
			s.end()
		})},
	})
}

func TestTheModelKnowsThePromiseOfEachEntry(t *testing.T) {
	const hour = time.Hour
	a, b := Entry{"a", hour}, Entry{"b", hour}
	expect := func(s *story) {
		for range 3 {
			s.wait(Settle)
			s.ExpectTicks()
		}
	}
	tellBoth(t, []twoStories{
		{"an entry that is off has no tick", "invented", nil, func(s *story, wrong bool) {
			s.SetSchedule(1, scheduleOf(a, b))(OK)
			s.SetSchedule(1, scheduleOf(a))(OK)
			s.wait(hour)
			s.Ticked(Tick{either(wrong, "b", "a"), hour}, "1", hour)
		}},
		{"two entries of a job give one tick", "duplicate", nil, func(s *story, wrong bool) {
			s.SetSchedule(1, scheduleOf(a, b, Entry{"a", hour / 2}))(OK)
			s.wait(hour)
			s.Ticked(Tick{"a", hour}, "1", hour)
			s.Ticked(Tick{either(wrong, "a", "b"), hour}, "2", hour)
		}},
		{"a new entry costs no other a tick, and owes none", "lost", nil, func(s *story, wrong bool) {
			s.SetSchedule(1, scheduleOf(a))(OK)
			s.wait(hour + time.Minute)
			s.SetSchedule(1, scheduleOf(b, a))(OK)
			expect(s)
			if !wrong {
				s.Ticked(Tick{"a", hour}, "1", hour)
			}
			s.end()
		}},
		{"only a later tick replaces one", "lost", nil, func(s *story, wrong bool) {
			s.SetSchedule(1, Schedule{[]Entry{a, {"a", 45 * time.Minute}}, Storage{Replicated: true, Replaces: true}})(OK)
			s.wait(hour)
			expect(s)
			s.Ticked(Tick{"a", either(wrong, 45*time.Minute, hour)}, "1", hour)
			s.end()
		}},
	})
}
