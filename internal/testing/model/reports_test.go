package model

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

func (s *story) report(deed invariants.Deed, body string) {
	s.ExpectReports()
	s.Reported(1, invariants.Queue{Topic: "orders", Channel: "billing"}, deed, body)
}

func (s *story) deliver(body string, attempts int) {
	s.report(invariants.Sent, body)
	s.Delivered(billing, body, attempts)
}

// overtakeSpooled publishes three messages, lets the node write the first to the disk queue after
// a call of meanwhile, and then delivers the one with the given index.
func (s *story) overtakeSpooled(index int, meanwhile func()) {
	s.ExpectReports()
	bodies := []string{s.publish(0, OK), s.publish(0, OK), s.publish(0, OK)}
	meanwhile()
	s.report(invariants.Spooled, bodies[0])
	s.deliver(bodies[index], 1)
}

func TestClockThatIsSetShiftsADelayInADiskQueue(t *testing.T) {
	tellBoth(t, []twoStories{
		{"only while the message is there", "early", nil, func(s *story, wrong bool) {
			s.ExpectReports()
			body := s.publish(time.Hour, OK)
			s.report(invariants.Spooled, body)
			if wrong {
				s.report(invariants.Unspooled, body)
			}
			s.ClockSet(1, time.Hour)
			s.deliver(body, 1)
		}},
	})
}

func TestOnlyMessagesThatWereReadAheadLoseTheirPlace(t *testing.T) {
	tellBoth(t, []twoStories{
		{"memory must be short", "order", nil, func(s *story, wrong bool) {
			s.smallMemory = !wrong
			s.overtakeSpooled(1, s.Connect(billing))
		}},
		{"the last consumer must have left", "order", nil, func(s *story, wrong bool) {
			s.SmallMemory()
			s.overtakeSpooled(1, either(wrong, func() {}, s.Connect(billing)))
		}},
		{"the others keep their order", "order", nil, func(s *story, wrong bool) {
			s.SmallMemory()
			s.overtakeSpooled(either(wrong, 2, 1), s.Connect(billing))
		}},
	})
}

func TestOnlyWhatIsNamedIsExcused(t *testing.T) {
	tellBoth(t, []twoStories{
		{"a limit excuses only what is reported", "lost", Settings{"message-ttl": "5s"}, func(s *story, wrong bool) {
			first, second := s.publish(0, OK), s.publish(0, OK)
			s.wait(time.Minute)
			s.report(invariants.Expired, first)
			s.report(invariants.Expired, either(wrong, first, second))
			s.end()
		}},
		{"only an old message expires", "dropped", Settings{"message-ttl": "5s"}, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.wait(either(wrong, 4*time.Second, 5*time.Second))
			s.report(invariants.Expired, body)
		}},
		{"drop-oldest spares the newest", "dropped", Settings{"max-depth": "1", "when-full": "drop-oldest"}, func(s *story, wrong bool) {
			first, second := s.publish(0, OK), s.publish(0, OK)
			s.report(invariants.Trimmed, either(wrong, second, first))
		}},
		{"a fault uses up no attempt", "dropped", Settings{"max-attempts": "2", "dead-letter-topic": "off"}, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.Fault(Split, true)
			for range either(wrong, 1, 2) {
				s.report(invariants.Sent, body)
			}
			s.report(invariants.Discarded, body)
		}},
		{"waiting messages keep their order through a crash", "order", Settings{"durability": "fsync"}, func(s *story, wrong bool) {
			s.ExpectReports()
			first, second := s.publish(0, OK), s.publish(0, OK)
			s.crash(Kill)
			s.deliver(either(wrong, second, first), 1)
		}},
		{"a power cut takes only the last second", "lost", Settings{"durability": "disk"}, func(s *story, wrong bool) {
			s.publish(0, OK)
			s.wait(either(wrong, 2*time.Second, time.Second))
			s.crash(PowerCut)
			s.end()
		}},
		{"a kill takes only what has left the disk queue", "lost", nil, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.report(invariants.Spooled, body)
			s.report(either(wrong, invariants.Spooled, invariants.Unspooled), body)
			s.crash(Kill)
			s.end()
		}},
		{"a power cut spares a channel's copy of a synced message", "lost", nil, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.Reported(1, invariants.Queue{Topic: billing.Topic}, invariants.Spooled, body)
			s.wait(either(wrong, Recovery, time.Second))
			s.report(invariants.Spooled, body)
			s.Reported(1, invariants.Queue{Topic: billing.Topic}, invariants.Unspooled, body)
			s.crash(PowerCut)
			s.end()
		}},
		{"a killed node needs time to sync its disk queue after the start", "lost", nil, func(s *story, wrong bool) {
			s.report(invariants.Spooled, s.publish(0, OK))
			s.Down(1, Kill)
			s.wait(Recovery)
			s.Up(1)
			s.wait(either(wrong, Recovery, time.Second))
			s.crash(PowerCut)
			s.end()
		}},
		{"a kill does not undo the sync of a disk queue", "lost", nil, func(s *story, wrong bool) {
			s.report(invariants.Spooled, s.publish(0, OK))
			s.wait(either(wrong, Recovery, time.Second))
			s.Down(1, Kill)
			s.Up(1)
			s.crash(PowerCut)
			s.end()
		}},
		{"a power cut spares what was synced", "lost", Settings{"durability": "disk"}, func(s *story, wrong bool) {
			s.Logged(either(wrong, Name(s.publish(0, OK)), "another"))
			s.crash(PowerCut)
			s.end()
		}},
		{"emptying a topic excuses nothing in its channels", "lost", nil, func(s *story, wrong bool) {
			s.publish(0, OK)
			s.Remove("orders", either(wrong, "", "billing"))(OK)
			s.end()
		}},
		{"unread messages are dropped by number", "lost", Settings{"max-depth": "1", "when-full": "drop-oldest"}, func(s *story, wrong bool) {
			s.publish(0, OK)
			s.publish(0, OK)
			newest := s.publish(0, OK)
			for range either(wrong, 1, 2) {
				s.report(invariants.Trimmed, "")
			}
			s.Finished(billing, newest)
			s.end()
		}},
		{"a delete without an answer does not excuse for ever", "lost", nil, func(s *story, wrong bool) {
			s.Delete(1, "orders", "")(Unknown)
			s.wait(either(wrong, Recovery, 0))
			s.publish(0, OK)
			s.end()
		}},
		{"a refused delete excuses nothing", "lost", nil, func(s *story, wrong bool) {
			s.publish(0, OK)
			s.Delete(1, "orders", "")(either(wrong, Refused, Unknown))
			s.end()
		}},
		{"an OK needs a majority of disks", "unsafe", Settings{"replicas": "3"}, func(s *story, wrong bool) {
			s.Synced(s.publish(0, OK), func(string) int { return either(wrong, 1, 2) })
		}},
	})
}
