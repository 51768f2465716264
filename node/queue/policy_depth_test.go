package queue

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

const keepTwo = "max-depth=2 when-full=drop-oldest "

func TestDrainCostsAFullQueueNoMessage(t *testing.T) {
	for _, inTopic := range []bool{true, false} {
		inEveryScene(t, keepTwo, func(t *testing.T, s *scene) {
			s.topic().Pause(inTopic)
			s.fill("a", "b")
			wantError(t, s.topic().MakeRoom(func() error {
				batch := bodies(0, "c", "d", "e")
				s.Number(batch)
				succeed(t, s.topic().Accept(batch))
				return errReceiverGone
			}), errReceiverGone)
			s.restart()
			time.Sleep(time.Second)
			s.fill("f")
			s.topic().Pause(false)
			synctest.Wait()
			s.wantLeft("b", "c", "d", "e", "f")
			s.fill("g", "h", "i")
			s.wantLeft("h", "i")
		})
	}
}

func TestDropOldestWaitsForAMove(t *testing.T) {
	inEveryScene(t, keepTwo, func(t *testing.T, s *scene) {
		s.fill("a", "b")
		s.options.Republish = func(Again) error {
			if s.fill("c"); s.channel().Depth() != 3 {
				t.Error("a message was dropped during its move")
			}
			return ErrFull
		}
		_, err := s.Withdraw(s.topic(), s.channel(), Withdrawal{To: "full"})
		wantError(t, err, ErrFull)
		s.wantLeft("b", "c")
	})
}

func TestDropOldestSparesDeferredMessagesOnDisk(t *testing.T) {
	inScene(t, keepTwo, func(t *testing.T, s *scene) {
		succeed(t, s.channel().Accept([]message.Message{{ID: 1, Body: "later", Due: time.Now().Add(time.Minute).UnixNano()}}))
		s.restart()
		s.fill("a", "b", "c")
		s.wantLeft("b", "c")
		time.Sleep(time.Minute)
		s.wantLeft("later")
	}, withoutMemory)
}

func TestMaxDepthRefusesLettersButNoDrain(t *testing.T) {
	inEveryScene(t, "max-depth=2", func(t *testing.T, s *scene) {
		s.fill("a")
		wantError(t, s.topic().AcceptLetters(bodies(0, "x", "y")), ErrFull)
		wantError(t, s.topic().Republish(bodies(0, "x", "y")), ErrFull)
		succeed(t, s.topic().Republish(bodies(0, "b")))
		wantError(t, s.topic().Obstacle(), ErrFull)
		succeed(t, s.topic().Accept(bodies(1, "c", "d")))
		s.Refuse(ErrBusy)
		wantError(t, s.topic().Republish(bodies(0, "x")), ErrBusy)
		s.wantLeft("a", "b", "c", "d")
	})
}

func TestConcurrentTrimsDropTheExcessOnce(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.fill(slices.Repeat([]string{"x"}, 2000)...)
		s.setPolicy("max-depth=100 when-full=drop-oldest")
		var trims sync.WaitGroup
		for range 8 {
			trims.Go(s.channel().trimToPolicy)
		}
		if trims.Wait(); s.channel().Depth() != 100 {
			t.Errorf("%d messages are left, want 100", s.channel().Depth())
		}
	}, withoutMemory)
}

func TestWhenARefusalLetsDropOldestDrop(t *testing.T) {
	const limit = "max-depth=2 when-full=drop-oldest"
	refuse := func(s *scene, err error) {
		s.setPolicy(limit)
		s.topic().countRefusal(err)
	}
	for name, c := range map[string]struct {
		then func(*scene)
		left int64
	}{
		"by the disk":  {func(s *scene) { refuse(s, errNoRoom) }, 2},
		"by max-bytes": {func(s *scene) { refuse(s, ErrFull) }, 2},
		"for another reason": {func(s *scene) {
			refuse(s, ErrDraining)
			s.setPolicy(limit)
		}, 4},
		"during a drain": {func(s *scene) {
			s.Suspend(true)
			refuse(s, errNoRoom)
		}, 4},
		"before a publish that was stored": {func(s *scene) {
			s.topic().countRefusal(errNoRoom)
			s.fill("e")
			s.setPolicy(limit)
		}, 5},
	} {
		inRoom(t, "", func(t *testing.T, s *scene, _ *testRoom) {
			s.fill("a", "b", "c", "d")
			s.topic().Pause(true)
			s.fill("a", "b", "c", "d")
			c.then(s)
			if inTopic, inChannel := topicDepth(s.topic()), s.channel().Depth(); inTopic != c.left || inChannel != min(c.left, 4) {
				t.Errorf("%s: %d messages are left in the topic and %d in the channel, want %d", name, inTopic, inChannel, c.left)
			}
		})
	}
}

func TestTrimCountsTheExcessAgainWhenItsTurnComes(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.fill("a", "b", "c")
		s.setPolicy("max-depth=2 when-full=drop-oldest")
		endTurn := s.channel().contents.trims.takeTurn()
		go s.channel().trimToPolicy()
		synctest.Wait()
		takeFrom(t, s.channel().contents.disk.Queue, 2)
		endTurn()
		synctest.Wait()
		s.wantLeft("c")
	}, withoutMemory)
}

func TestFullestQueueCountsWithAllItsUnfinishedMessages(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.run(Terms{}, "running")
		put(t, s.channel(), dueLater("deferred"))
		channelOf(t, s.topic(), "other")
		if s.fill("waiting"); s.topic().MostUnfinished() != 3 {
			t.Errorf("got %d, want 3", s.topic().MostUnfinished())
		}
	})
}
