package model

import (
	"fmt"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// story tells a model about a mesh of three nodes, with the topic orders and its channel billing. Its config files
// choose memory, where most can be lost.
type story struct {
	*Model
	clock     time.Duration
	published int
}

var billing = Consumer{1, "orders", "billing"}

func newStory(policy Settings) *story {
	s := &story{}
	s.Model = New([]int{1, 2, 3}, 10*time.Second, func() time.Duration { s.clock++; return s.clock })
	s.ConfigureDurability("memory")
	s.SetPolicy(1, "orders", policy)(OK)
	for node := 1; node <= 3; node++ {
		s.Create(node, "orders", "billing")(OK)
	}
	s.wait(Recovery)
	return s
}

func (s *story) wait(d time.Duration) { s.clock += d }

// publish publishes to node 1 and returns the body.
func (s *story) publish(delay time.Duration, o Outcome) string {
	s.published++
	body := fmt.Sprint(s.published)
	s.Publish(1, "orders", []string{body}, delay)(o, "")
	return body
}

func (s *story) crash(blow Blow) {
	s.Down(1, blow)
	s.Up(1)
	s.wait(Recovery)
}

// end reports what is owed as lost.
func (s *story) end() {
	if owed := s.Owed(); len(owed) > 0 {
		s.Broken("lost", "%v", owed)
	}
}

// twoStories is told twice: as a node should behave, and with one thing wrong. The model is only worth something if it can object.
type twoStories struct {
	name, promise string
	policy        Settings
	tell          func(s *story, wrong bool)
}

func TestTheModelObjectsToEachBrokenPromise(t *testing.T) {
	tellBoth(t, []twoStories{
		{"a kill loses memory but not disk", "lost", Settings{"durability": "disk"}, func(s *story, wrong bool) {
			s.publish(0, OK)
			s.crash(either(wrong, Kill, PowerCut))
			s.end()
		}},
		{"dropping waiting messages spares deferred ones", "lost", nil, func(s *story, wrong bool) {
			s.publish(either(wrong, time.Hour, time.Second), OK)
			s.wait(time.Minute)
			s.Drop("orders", "billing")(OK)
			s.end()
		}},
		{"only an OK is a debt", "lost", nil, func(s *story, wrong bool) {
			s.Fault("cut", true)
			s.publish(0, either(wrong, OK, Unknown))
			s.end()
		}},
		{"only a replicated message survives its disk", "lost", nil, func(s *story, wrong bool) {
			s.SetPolicy(1, "orders", Settings{"durability": "fsync", "replicas": either(wrong, "3", "1")})(OK)
			s.wait(Recovery)
			s.publish(0, OK)
			s.Down(1, Wipe)
			s.end()
		}},
		{"a dead letter has to arrive", "lost", Settings{"max-attempts": "1", "dead-letter-topic": "dead"}, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.deliver(body, 1)
			s.Requeued(billing, body, 0)
			s.report(invariants.Dead, body)
			if !wrong {
				s.Finished(Consumer{1, "dead", "billing"}, body)
			}
			s.end()
		}},
		{"drop-oldest drops only beyond the limit", "dropped", Settings{"max-depth": "2", "when-full": "drop-oldest"}, func(s *story, wrong bool) {
			oldest := s.publish(0, OK)
			for range either(wrong, 1, 2) {
				s.publish(0, OK)
			}
			s.report(invariants.Trimmed, oldest)
		}},
		{"bodies are those that were published", "invented", nil, func(s *story, wrong bool) {
			s.Delivered(billing, s.publish(0, OK)+either(wrong, "x", ""), 1)
		}},
		{"a slow clock backdates a channel only after a fault", "invented", Settings{"replicas": "3"}, func(s *story, wrong bool) {
			s.Skew(15 * time.Second)
			s.wait(Recovery)
			body := s.publish(0, OK)
			s.wait(10 * time.Second)
			s.Fault("cut", !wrong)
			s.Create(1, "orders", "late")(OK)
			s.Delivered(Consumer{Node: 1, Topic: "orders", Channel: "late"}, body, 1)
		}},
		{"a node's own clock backdates a channel only if it is set back", "invented", nil, func(s *story, wrong bool) {
			s.Skew(15 * time.Second)
			s.wait(Recovery)
			body := s.publish(0, OK)
			s.wait(10 * time.Second)
			s.ClockSet(1, either(wrong, 15*time.Second, -15*time.Second))
			s.Create(1, "orders", "late")(OK)
			s.Delivered(Consumer{Node: 1, Topic: "orders", Channel: "late"}, body, 1)
		}},
		{"a deleted channel gets a message only if its create is still under way", "invented", nil, func(s *story, wrong bool) {
			s.Create(1, "orders", "audit")(OK)
			created := s.Create(1, "orders", "billing")
			if wrong {
				created(OK)
			}
			s.Delete(1, "orders", "billing")(OK)
			body := s.publish(0, OK)
			if !wrong {
				created(OK)
			}
			s.Delivered(billing, body, 1)
		}},
		{"a deferred message waits", "early", nil, func(s *story, wrong bool) {
			body := s.publish(time.Minute, OK)
			s.wait(either(wrong, 59*time.Second, time.Minute))
			s.Delivered(billing, body, 1)
		}},
		{"attempts count up", "attempts", nil, func(s *story, wrong bool) {
			s.Delivered(billing, s.publish(0, OK), either(wrong, 2, 1))
		}},
		{"first in, first out", "order", nil, func(s *story, wrong bool) {
			first, second := s.publish(0, OK), s.publish(0, OK)
			s.Connect(billing)
			s.Delivered(billing, either(wrong, second, first), 1)
		}},
		{"a crash brings back only what was just finished", "again", Settings{"durability": "fsync"}, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.Delivered(billing, body, 1)
			s.Finished(billing, body)
			s.wait(either(wrong, Settle, 0))
			s.crash(Kill)
			s.Delivered(billing, body, 2)
		}},
		{"a crash excuses only the messages of its node", "lost", nil, func(s *story, wrong bool) {
			s.Fault("cut", true)
			s.publish(0, OK)
			s.Down(either(wrong, 2, 1), Kill)
			s.end()
		}},
		{"a node with a full disk may have forwarded a message", "lost", nil, func(s *story, wrong bool) {
			s.Disk(either(wrong, 3, 1), true, true)
			s.publish(0, OK)
			s.Down(2, Kill)
			s.end()
		}},
		{"a confirmed FIN holds while other nodes fail", "again", Settings{"durability": "fsync"}, func(s *story, wrong bool) {
			s.Fault("cut", true)
			body := s.publish(0, OK)
			s.Delivered(billing, body, 1)
			s.Finished(billing, body)
			s.Confirmed(billing, body)
			s.Down(either(wrong, 2, 1), Kill)
			s.Delivered(billing, body, 2)
		}},
		{"a clock that is set shifts only due times on disk", "early", nil, func(s *story, wrong bool) {
			body := s.publish(time.Hour, OK)
			if s.ClockSet(1, time.Hour); !wrong {
				s.crash(Stop)
			}
			s.Delivered(billing, body, 1)
		}},
		{"a delete takes a while", "deleted", nil, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.Delete(2, "orders", "")(OK)
			s.wait(either(wrong, Settle, 0))
			s.Delivered(billing, body, 1)
		}},
		{"a delete misses only a topic that came just before a split", "deleted", nil, func(s *story, wrong bool) {
			s.Create(1, "new", "billing")(OK)
			s.Publish(1, "new", []string{"x"}, 0)(OK, "")
			s.wait(either(wrong, 2*time.Second, 0))
			s.Fault(Split, true)
			s.Delete(2, "new", "")(OK)
			s.Fault(Split, false)
			s.wait(Recovery)
			s.Delivered(Consumer{1, "new", "billing"}, "x", 1)
		}},
		{"a second delete misses a topic that has come back only during a fault", "deleted", nil, func(s *story, wrong bool) {
			s.Delete(2, "orders", "")(OK)
			s.wait(Settle)
			body := s.publish(0, OK)
			s.Fault("partition", !wrong)
			s.Delete(3, "orders", "")(OK)
			s.Fault("partition", false)
			s.wait(Settle)
			s.Delivered(billing, body, 1)
		}},
		{"a paused channel delivers nothing", "paused", nil, func(s *story, wrong bool) {
			s.Pause(2, "orders", "billing", wrong)(OK)
			s.wait(Settle)
			s.Delivered(billing, s.publish(0, OK), 1)
		}},
		{"a pause holds when its call returns", "paused", nil, func(s *story, wrong bool) {
			answered := s.Pause(2, "orders", "billing", true)
			s.wait(either(wrong, 0, answerTime)) // or a node may not have answered
			answered(OK)
			s.wait(time.Millisecond)
			s.Delivered(billing, s.publish(0, OK), 1)
		}},
		{"a delete ends a pause only if that has begun earlier", "paused", nil, func(s *story, wrong bool) {
			deleteChannel := func() { s.Delete(1, "orders", "billing")(OK) }
			if wrong {
				deleteChannel()
				s.wait(Recovery)
				s.Create(1, "orders", "billing")(OK)
			}
			answered := s.Pause(2, "orders", "billing", true)
			if !wrong {
				deleteChannel()
			}
			answered(OK)
			s.Create(1, "orders", "billing")(OK)
			s.Delivered(billing, s.publish(0, OK), 1)
		}},
		{"a crash does not end a pause", "paused", nil, func(s *story, wrong bool) {
			s.Pause(2, "orders", "billing", true)(OK)
			body := s.publish(0, OK)
			s.wait(either(wrong, Settle, time.Second)) // or node 3 may not have written it down
			s.Down(3, Kill)
			s.wait(Settle)
			s.Delivered(billing, body, 1)
		}},
		{"a paused topic holds what is published since", "paused", nil, func(s *story, wrong bool) {
			before := s.publish(0, OK)
			s.Pause(2, "orders", "", true)(OK)
			s.wait(Settle)
			s.Delivered(billing, either(wrong, s.publish(0, OK), before), 1)
		}},
		{"lookups list what exists", "names", nil, func(s *story, wrong bool) {
			s.Names(2)(map[string][]string{"orders": either(wrong, nil, []string{"billing"})})
		}},
		{"a channel survives its delete only if a move stamps it meanwhile", "names", nil, func(s *story, wrong bool) {
			body, answer := s.publish(0, OK), s.Delete(1, "orders", "billing")
			if !wrong {
				s.report(invariants.Stamped, "")
			}
			answer(OK)
			s.report(invariants.Stamped, "")
			s.wait(Recovery)
			s.Names(2)(map[string][]string{"orders": {"billing"}})
			if !wrong {
				s.deliver(body, 1)
			}
		}},
		{"a channel that returns during its delete may begin in the history", "deleted", nil, func(s *story, wrong bool) {
			s.SetPolicy(1, "orders", Settings{"retain": "1h", "new-channel-from": either(wrong, "end", "start")})(OK)
			s.wait(Recovery)
			body, answer := s.publish(0, OK), s.Delete(1, "orders", "billing")
			s.Subscribe(2, "orders", "billing")(OK)
			answer(OK)
			s.deliver(body, 1)
		}},
		{"deferred messages are not in the depth", "depth", nil, func(s *story, wrong bool) {
			s.publish(time.Minute, OK)
			s.Depth()("orders", "billing", either(wrong, Counts{Waiting: 1}, Counts{Deferred: 1}))
		}},
		{"messages stay for their retention", "history", Settings{"retain": "1h"}, func(s *story, wrong bool) {
			s.publish(0, OK)
			s.wait(either(wrong, 59*time.Minute, time.Hour))
			s.History("orders")(nil)
		}},
		{"a queue is full only at its limit", "limit", Settings{"max-depth": "2"}, func(s *story, wrong bool) {
			for range either(wrong, 1, 2) {
				s.publish(0, OK)
			}
			s.publish(0, Full)
		}},
		{"publishes succeed after the faults", "progress", Settings{"replicas": "3"}, func(s *story, wrong bool) {
			s.Fault("cut", true)
			s.Fault("cut", false)
			s.wait(either(wrong, Recovery, Settle))
			s.publish(0, Unknown)
		}},
		{"a mesh that was well survives a loss", "honesty", Settings{"replicas": "3"}, func(s *story, wrong bool) {
			if s.Disk(3, true, false); wrong {
				s.Vouch()
			}
			s.Down(2, Kill)
			s.wait(Recovery)
			s.publish(0, Unknown)
		}},
	})
}

func tellBoth(t *testing.T, cases []twoStories) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			right, wrong := newStory(c.policy), newStory(c.policy)
			if c.tell(right, false); right.Breach() != nil {
				t.Errorf("it objects to what is right: %v", right.Breach())
			}
			if c.tell(wrong, true); wrong.Breach() == nil || wrong.Breach().Promise != c.promise {
				t.Errorf("what is wrong gives %v, want %s", wrong.Breach(), c.promise)
			}
		})
	}
}

func either[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}
