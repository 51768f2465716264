package queue

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestOnlyATopicWithNothingToLoseIsDeletedAsIdle(t *testing.T) {
	for name, use := range map[string]func(*scene){
		"nothing":             func(s *scene) { s.channel() },
		"topic's backlog":     func(s *scene) { publish(s.t, s.topic(), "a") },
		"channel's backlog":   func(s *scene) { s.fill("a") },
		"consumer":            func(s *scene) { s.worker(Terms{}) },
		"messages on the way": func(s *scene) { s.t.Cleanup(s.KeepIdle()) },
		"abandoned job": func(s *scene) {
			sub, _ := s.run(Terms{}, "a")
			sub.Close()
		},
		"deferred job": func(s *scene) {
			succeed(s.t, s.channel().Accept([]message.Message{{ID: 1, Body: "a", Due: time.Now().Add(time.Hour).UnixNano()}}))
		},
		"unreadable queue": func(s *scene) {
			s.fill("a")
			s.restart(func(o *Options) { diskOf(o).Fail(testdisk.Open, "t?c.*") })
		},
		"channel that failed to open": func(s *scene) {
			s.fill("a")
			s.restart(func(o *Options) {
				o.Creating = func(_, channel string) error { return map[string]error{"c": testdisk.Err}[channel] }
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, settings := range []string{"durability=memory", "durability=disk"} {
				inScene(t, settings, func(t *testing.T, s *scene) {
					use(s)
					messages, _ := s.topic().Idle()
					if deleted, err := s.DeleteIdle(s.topic(), messages); deleted != (name == "nothing") || err != nil {
						t.Errorf("DeleteIdle returns %v and %v", deleted, err)
					}
				})
			}
		})
	}
}

func TestLateDeletesSpareAQueueOfTheSameName(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		oldTopic, oldChannel := s.topic(), s.channel()
		succeed(t, s.DeleteTopic("t"))
		s.fill("a", "b")
		wantError(t, s.removeTopic(oldTopic), ErrTopicNotFound)
		wantError(t, s.topic().removeChannel(oldChannel), ErrChannelNotFound)
		s.removeEphemeral(s.topic()) // as if it had got its channel at the last moment
		s.wantLeft("a", "b")
	}, withoutMemory)
}

func TestPausedOrServedChannelIsInUse(t *testing.T) {
	tp := testTopic(t, testOptions(t))
	c := channelOf(t, tp, "c")
	want := func(unused bool) uint32 {
		t.Helper()
		uses, got := tp.Unused(c)
		if got != unused {
			t.Errorf("Unused returns %v", got)
		}
		return uses
	}
	before := want(true)
	s, _ := subscribe(t, c, 0, Terms{})
	want(false)
	if s.Close(); want(true) == before {
		t.Error("the consumer's visit has left no trace")
	}
	c.Pause(true)
	want(false)
	c.Pause(false)
	tp.Pause(true)
	want(false)
}
