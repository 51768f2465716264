package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// inDefaultScene runs a test in which the topic t has the defaults, and some settings of its own.
func inDefaultScene(t *testing.T, own policy.Policy, test func(*testing.T, *scene), tune ...func(*Options)) {
	synctest.Test(t, func(t *testing.T) {
		s := &scene{t: t, tune: tune}
		s.limits.Store(new(policy.NewRules([]policy.Rule{{Pattern: "t", Policy: own}}).For("t")))
		s.start(testOptions(t))
		test(t, s)
	})
}

func (s *scene) listener(channel string) *Subscription {
	sub, _ := subscribe(s.t, channelOf(s.t, s.topic(), channel), 100, Terms{})
	return sub
}

// hear takes and finishes these messages, which must be all that a consumer gets now.
func hear(t *testing.T, s *Subscription, want ...string) {
	t.Helper()
	finishAll(t, s, wantNow(t, s, want...))
	synctest.Wait()
}

func TestBroadcastKeepsNothingThatItsListenersHaveFinished(t *testing.T) {
	inDefaultScene(t, nil, func(t *testing.T, s *scene) {
		publish(t, s.topic(), "early")
		first := s.listener("a#ephemeral")
		second := s.listener("b#ephemeral")
		hear(t, first, "early")
		s.disk.Fail(testdisk.Write, "*")
		publish(t, s.topic(), "live")
		var g PutGroup
		if g.Start(s.topic(), bodies(0, "grouped"), func(error) {}) {
			t.Error("a batch has joined a write of the journal")
		}
		g.Wait()
		s.disk.Mend()
		hear(t, first, "live")
		hear(t, second, "live")
		if s.topic().Behind() {
			t.Error("publishes may be delayed although the listeners wait")
		}
		s.kill()
		s.wantLeft()
	})
}

func TestBroadcastKeepsWaitingMessagesThatNoListenerHasFinished(t *testing.T) {
	inDefaultScene(t, nil, func(t *testing.T, s *scene) {
		publish(t, s.topic(), "finished", "running", "watched")
		succeed(t, s.topic().Put([]message.Message{{Body: "later", Due: s.Clock().Now() + int64(time.Hour)}}))
		listener, tail := s.listener("a#ephemeral"), s.listener(tailChannel)
		hear(t, tail, "finished", "running", "watched")
		finishAll(t, listener, wantNow(t, listener, "finished", "running", "watched")[:1])
		listener.Close()
		synctest.Wait()
		s.kill()
		time.Sleep(time.Hour)
		s.wantLeft("later", "running", "watched")
	})
}

func TestPausedBroadcastStoresUntilItsListenersHaveFinished(t *testing.T) {
	inDefaultScene(t, nil, func(t *testing.T, s *scene) {
		listener := s.listener("a#ephemeral")
		s.topic().Pause(true)
		publish(t, s.topic(), "1", "2")
		if n := s.topic().depth(); n != 2 {
			t.Errorf("the paused topic has %d messages, want 2", n)
		}
		s.topic().Pause(false)
		hear(t, listener, "1", "2")
		s.wantLeft()
	})
}

func TestMemoryTopicWithStoredMessagesStaysABroadcast(t *testing.T) {
	inDefaultScene(t, nil, func(t *testing.T, s *scene) {
		publish(t, s.topic(), "stored")
		s.setPolicy("durability=memory")
		listener := s.listener("a#ephemeral")
		publish(t, s.topic(), "new")
		hear(t, listener, "new", "stored")
		s.wantLeft()
	})
}

func TestTopicStoresBesideAListenerIfOthersMayWantItsMessages(t *testing.T) {
	for name, c := range map[string]struct {
		own     policy.Policy
		prepare func(*scene)
	}{
		"a named durability":  {own: policy.Policy{"durability": "fsync"}},
		"retain":              {own: policy.Policy{"retain": "1h"}},
		"an ordinary channel": {prepare: func(s *scene) { s.channel() }},
		"an isolated node":    {prepare: func(s *scene) { s.SetIsolated(true) }},
		"a cached channel":    {prepare: func(s *scene) { s.options.ChannelCache = cachedChannel("c") }},
		"dead letters": {prepare: func(s *scene) {
			s.limits.Store(new(policy.NewRules([]policy.Rule{{Pattern: "jobs", Policy: policy.Policy{policy.DeadLetter: "t"}}}).For("t")))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inDefaultScene(t, c.own, func(t *testing.T, s *scene) {
				if c.prepare != nil {
					c.prepare(s)
				}
				listener := s.listener("a#ephemeral")
				publish(t, s.topic(), "x")
				hear(t, listener, "x")
				s.kill()
				s.wantLeft("x")
			})
		})
	}
}

// cachedChannel is a ChannelCache in which each topic has one provisional channel.
type cachedChannel string

func (c cachedChannel) Use(string) []string                  { return []string{string(c)} }
func (c cachedChannel) IsProvisional(_, channel string) bool { return channel == string(c) }
func (cachedChannel) Adopt(string, string) bool              { return false }

func TestFullListenerRefusesPublishesUnderMaxDepth(t *testing.T) {
	inDefaultScene(t, policy.Policy{"max-depth": "2"}, func(t *testing.T, s *scene) {
		channelOf(t, s.topic(), "a#ephemeral")
		publish(t, s.topic(), "1", "2")
		wantError(t, s.topic().Put(bodies(0, "3")), ErrFull)
	})
}
