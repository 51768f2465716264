package model

import (
	"fmt"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// employ starts a worker with a prefetch of 20 at each of these nodes, and lets the mesh learn of them.
func (s *story) employ(nodes ...int) (all []*Worker) {
	s.ExpectReports()
	s.Layout(time.Millisecond, func(int) int { return 0 })
	for _, node := range nodes {
		c := Consumer{node, "orders", "billing"}
		s.Connect(c)
		all = append(all, s.Employ(c, 20))
	}
	s.wait(introduction + time.Second)
	return all
}

// employUnequal starts two workers. The first has run a few jobs of 100 ms, and the second one job
// of the given length.
func (s *story) employUnequal(takes time.Duration) []*Worker {
	w := s.employ(1, 1)
	for range 3 {
		s.run(w[0], 100*time.Millisecond, true)
	}
	s.run(w[1], takes, true)
	s.moveOn()
	return w
}

func (s *story) publishAt(node int) string {
	s.published++
	body := fmt.Sprint(s.published)
	s.Publish(node, "orders", []string{body}, 0)(OK, "")
	return body
}

func (s *story) hand(body string, w *Worker) {
	s.Reported(s.messages[body].node, invariants.Queue{Topic: "orders", Channel: "billing"}, invariants.Sent, body)
	s.Delivered(w.Consumer, body, 1)
	w.Got(body)
}

// give publishes jobs at node 1 and delivers them at once.
func (s *story) give(w *Worker, jobs int) {
	for range jobs {
		s.hand(s.publishAt(1), w)
	}
}

// run lets a worker run a job from its publish at node 1 to its answer.
func (s *story) run(w *Worker, takes time.Duration, finished bool) {
	s.give(w, 1)
	s.wait(takes)
	w.Answered(finished)
}

// pileUp gives a worker a second job while it runs the first, and lets the model judge that.
func (s *story) pileUp(w *Worker) {
	s.give(w, 1)
	s.wait(100 * time.Millisecond)
	s.give(w, 1)
	s.moveOn()
}

func (s *story) moveOn() {
	s.wait(100 * time.Millisecond)
	s.passTime()
}

// takingBack returns a story in which an operator ends the running job of a worker, or else some other job, and
// the worker then gets the next.
func takingBack(end func(m *Model, topic, channel string, bodies []string) func(Outcome)) func(*story, bool) {
	return func(s *story, wrong bool) {
		w, running := s.employ(1, 1), s.publishAt(1)
		s.hand(running, w[0])
		end(s.Model, "orders", "billing", []string{either(wrong, s.publish(time.Hour, OK), running)})(OK)
		s.give(w[0], 1)
		s.moveOn()
	}
}

func TestTheModelObjectsToAJobForABusyWorker(t *testing.T) {
	tellBoth(t, []twoStories{
		{"a dropped job no longer counts", "idle", nil, takingBack((*Model).DropChosen)},
		{"a released job no longer counts", "idle", nil, takingBack((*Model).Release)},
		{"an idle worker on another node comes first", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.give(w[0], 1)
			s.give(w[either(wrong, 0, 1)], 1)
			s.moveOn()
		}},
		{"a batch is shared", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 1)
			s.give(w[0], either(wrong, 18, 12))
			s.give(w[1], either(wrong, 2, 8))
			s.moveOn()
		}},
		{"a worker that is slower than usual gets a smaller share", "idle", nil, func(s *story, wrong bool) {
			w := s.employUnequal(either(wrong, 100*time.Millisecond, time.Second))
			s.give(w[0], 18)
			s.give(w[1], 2)
			s.moveOn()
		}},
		{"but it gets a job", "idle", nil, func(s *story, wrong bool) {
			w := s.employUnequal(time.Second)
			s.give(w[0], 2)
			s.give(w[1], either(wrong, 0, 1))
			s.moveOn()
		}},
		{"and one quick answer restores its share", "idle", nil, func(s *story, wrong bool) {
			w := s.employUnequal(time.Second)
			s.run(w[1], either(wrong, 100*time.Millisecond, time.Second), true)
			s.moveOn()
			s.give(w[0], 18)
			s.give(w[1], 2)
			s.moveOn()
		}},
		{"a worker with a small prefetch has got its share when it is full", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 1)
			w[1].prefetch = either(wrong, 2, 1)
			s.give(w[0], 10)
			s.give(w[1], 1)
			s.moveOn()
		}},
		{"news of an idle worker takes time", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.give(w[0], 1)
			s.run(w[1], time.Second, true)
			s.wait(either(wrong, 2*s.sharing.news, s.sharing.news/2))
			s.give(w[0], 1)
			s.moveOn()
		}},
		{"news of a new worker takes longer", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1)
			s.Employ(Consumer{2, "orders", "billing"}, 20)
			s.wait(either(wrong, introduction, introduction/2))
			s.pileUp(w[0])
		}},
		{"a worker that leaves is not idle", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			if s.give(w[0], 2); !wrong {
				w[1].Leave()
			}
			s.moveOn()
		}},
		{"two nodes may choose one worker at once", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.give(w[0], 1)
			s.wait(either(wrong, 2*s.sharing.news, 0))
			s.hand(s.publishAt(3), w[0])
			s.moveOn()
		}},
		{"a job may stay if the way to an idle worker takes longer", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.sharing.detour = 50 * time.Millisecond
			s.run(w[0], 20*time.Millisecond, true)
			s.give(w[0], either(wrong, 4, 3))
			s.moveOn()
		}},
		{"a quick worker gets batches", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.run(w[0], either(wrong, 2*quick, quick/2), true)
			s.give(w[0], 10)
			s.moveOn()
		}},
		{"a quick worker gets nothing behind a long job", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.run(w[0], quick/2, true)
			s.give(w[0], 1)
			s.wait(either(wrong, time.Second, quick))
			s.give(w[0], 1)
			s.moveOn()
		}},
		{"a worker that has failed gets less for a while", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.run(w[1], time.Second, false)
			s.wait(either(wrong, Recovery, Settle))
			s.pileUp(w[0])
		}},
		{"so does one that was too late", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.run(w[1], either(wrong, time.Second, s.timeout), true)
			s.pileUp(w[0])
		}},
		{"a fault excuses it", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.give(w[0], 2)
			s.Fault("cut", !wrong)
			s.moveOn()
		}},
		{"without the relay only the node's own workers count", "idle", Settings{"relay": "false"}, func(s *story, wrong bool) {
			s.pileUp(s.employ(1, either(wrong, 1, 2))[0])
		}},
		{"only workers of the same zone count", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(1, either(wrong, 3, 2))
			s.sharing.zone = func(node int) int { return node % 2 }
			s.pileUp(w[0])
		}},
		{"topics with a home are shared too", "idle", Settings{"dedupe": "/id"}, func(s *story, wrong bool) {
			w := s.employ(1, 2)
			s.give(w[0], 1)
			s.give(w[either(wrong, 0, 1)], 1)
			s.moveOn()
		}},
		{"no job is held back from an idle worker", "idle", nil, func(s *story, wrong bool) {
			w := s.employ(2)
			body := s.publishAt(1)
			s.wait(either(wrong, 2*transit, transit/2))
			s.hand(body, w[0])
		}},
		{"unless a limit does that", "idle", nil, func(s *story, wrong bool) {
			s.SetChannelPolicy(1, "orders", "billing", either(wrong, Settings{"retry-delay": "1s"}, Settings{"max-rate": "1/s"}))(OK)
			s.wait(2 * Settle)
			w := s.employ(2)
			body := s.publishAt(1)
			s.wait(2 * transit)
			s.hand(body, w[0])
		}},
	})
}

func TestTheModelObjectsToANodeThatStarves(t *testing.T) {
	const takes = 50 * time.Millisecond
	runMany := func(s *story, w *Worker, jobs int) {
		for range jobs {
			s.run(w, takes, true)
		}
	}
	tellBoth(t, []twoStories{
		{"old jobs get turns, and need not come first", "starved", nil, func(s *story, wrong bool) {
			w := s.employ(1)[0]
			for _, old := range []string{s.publishAt(2), s.publishAt(2), s.publishAt(2)} {
				runMany(s, w, either(wrong, 80, 25))
				s.hand(old, w)
				w.Answered(true)
			}
		}},
		{"jobs of about the same age have no order", "starved", nil, func(s *story, wrong bool) {
			w := s.employ(1)[0]
			s.publishAt(2)
			s.wait(either(wrong, time.Minute, time.Second))
			var backlog []string
			for range 80 {
				backlog = append(backlog, s.publishAt(1))
			}
			for _, body := range backlog {
				s.hand(body, w)
				s.wait(takes)
				w.Answered(true)
			}
		}},
		{"a deferred job does not wait", "starved", nil, func(s *story, wrong bool) {
			w := s.employ(1)[0]
			s.Publish(2, "orders", []string{"old"}, either(wrong, 0, time.Hour))(OK, "")
			runMany(s, w, 80)
		}},
		{"a node may be cut off", "starved", nil, func(s *story, wrong bool) {
			w := s.employ(1)[0]
			s.publishAt(2)
			s.Fault("cut", !wrong)
			runMany(s, w, 80)
		}},
		{"a node may keep its jobs for its own zone", "starved", nil, func(s *story, wrong bool) {
			w := s.employ(1, either(wrong, 3, 2))[0]
			s.sharing.zone = func(node int) int { return node % 2 }
			s.publishAt(2)
			runMany(s, w, 120)
		}},
	})
}
