package model

import (
	"testing"
	"time"
)

// hideJobs starts workers at these nodes, and lets the first run two jobs of the given length and then begin a long one.
func (s *story) hideJobs(takes time.Duration, nodes ...int) []*Worker {
	w := s.employ(nodes...)
	s.run(w[0], takes, true)
	s.run(w[0], takes, true)
	s.give(w[0], 1)
	s.wait(time.Second)
	return w
}

// filterJob pretends that node 1 has left a job out.
func (s *story) filterJob() { s.sharing.noteFiltered(s.topic("orders").channel("billing"), 1, s.now()) }

// queueJobs starts two workers, and lets the second run two jobs that have come together.
func (s *story) queueJobs() []*Worker {
	w := s.employ(1, 2)
	s.run(w[0], 100*time.Millisecond, true)
	s.give(w[1], 1)
	s.give(w[0], 1)
	s.give(w[1], 1)
	for _, next := range []*Worker{w[0], w[1], w[1]} {
		s.wait(50 * time.Millisecond)
		next.Answered(true)
	}
	s.moveOn()
	return w
}

// runOneJobAt starts a worker at node 1 and another at the given node, which runs one job.
func (s *story) runOneJobAt(node int) []*Worker {
	w := s.employ(1, node)
	s.run(w[1], 100*time.Millisecond, true)
	s.moveOn()
	return w
}

func (s *story) shareUnevenly(w []*Worker, second int) {
	s.give(w[0], 18)
	s.give(w[1], second)
	s.moveOn()
}

// Each story is a known misjudgement, unless it is told beyond the limit of that.
func TestAMisjudgementExplainsNothingBeyondItsCause(t *testing.T) {
	const hidden = time.Millisecond // the round trip takes two
	for _, c := range []twoStories{
		{"jobs were shorter than the round trip", "idle", nil, func(s *story, beyond bool) {
			s.give(s.hideJobs(either(beyond, 3*hidden, hidden), 1, 2)[0], 1)
		}},
		{"the idle worker is on another node", "idle", nil, func(s *story, beyond bool) {
			s.give(s.hideJobs(hidden, 1, either(beyond, 1, 2))[0], 1)
		}},
		{"few jobs wait at the busy one", "idle", nil, func(s *story, beyond bool) {
			w := s.hideJobs(hidden, 1, 2)
			s.give(w[0], 2)
			s.moveOn()
			s.run(w[1], time.Second, true)
			s.moveOn()
			s.give(w[0], either(beyond, 1, 0))
		}},
		{"the idle one does not starve", "idle", nil, func(s *story, beyond bool) {
			w := s.hideJobs(hidden, 1, 2)
			for range either(beyond, 3, 2) {
				s.give(w[0], 1)
				s.wait(time.Second)
				w[0].Answered(true)
				s.wait(time.Second)
			}
		}},
		{"a worker that had a queue still gets a job of a burst", "idle", nil, func(s *story, beyond bool) {
			s.shareUnevenly(s.queueJobs(), either(beyond, 0, 2))
		}},
		{"only its last job counts", "idle", nil, func(s *story, beyond bool) {
			w := s.queueJobs()
			if beyond {
				s.run(w[1], 50*time.Millisecond, true)
				s.moveOn()
			}
			s.shareUnevenly(w, 2)
		}},
		{"the queue was on the idle worker's node", "idle", nil, func(s *story, beyond bool) {
			w := s.queueJobs()
			fresh := s.Employ(Consumer{either(beyond, 3, 2), "orders", "billing"}, 20)
			s.wait(introduction + time.Second)
			s.give(w[0], 18)
			s.give(w[1], 9)
			s.give(fresh, 2)
		}},
		{"a sender knows half of a worker's room", "idle", nil, func(s *story, beyond bool) {
			w := s.runOneJobAt(2)
			w[1].prefetch = either(beyond, 9, 8)
			s.shareUnevenly(w, 4)
		}},
		{"and all the room of its own", "idle", nil, func(s *story, beyond bool) {
			w := s.runOneJobAt(either(beyond, 1, 2))
			w[1].prefetch = 8
			s.shareUnevenly(w, 4)
		}},
		{"the filter has just left a job out", "idle", nil, func(s *story, beyond bool) {
			w := s.employ(1, 1)
			s.filterJob()
			s.wait(either(beyond, time.Second, 0))
			s.shareUnevenly(w, 0)
		}},
		{"on the idle worker's node", "idle", nil, func(s *story, beyond bool) {
			w := s.employ(1, either(beyond, 2, 1))
			s.filterJob()
			s.shareUnevenly(w, 0)
		}},
		{"which starves no worker", "idle", nil, func(s *story, beyond bool) {
			w := s.employ(1, 1)
			for range either(beyond, 2, 1) {
				s.filterJob()
				s.give(w[0], 2)
				s.moveOn()
			}
		}},
		{"no job is held back", "idle", nil, func(s *story, beyond bool) {
			w := s.queueJobs()
			s.shareUnevenly(w, 2)
			w[1].Answered(true)
			w[1].Answered(true)
			body := s.publishAt(1)
			s.wait(either(beyond, 2*transit, 0))
			s.hand(body, w[1])
		}},
		{"no node starves", "starved", nil, func(s *story, beyond bool) {
			w := s.hideJobs(hidden, 1, 2)
			s.give(w[0], 1)
			s.moveOn()
			s.publishAt(3)
			for range either(beyond, 120, 1) {
				s.run(w[1], 50*time.Millisecond, true)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			for beyond, want := range map[bool]string{false: Misjudged, true: c.promise} {
				s := newStory(c.policy)
				c.tell(s, beyond)
				if s.moveOn(); s.Breach() == nil || s.Breach().Promise != want {
					t.Errorf("got %v, want %s", s.Breach(), want)
				}
			}
		})
	}
}
