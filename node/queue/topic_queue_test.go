package queue

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
)

func TestInterruptedCopyReachesEveryChannel(t *testing.T) {
	ends := map[string]func(*scene){
		"retry": func(*scene) { time.Sleep(2 * copyRetry) },
		"stop":  func(s *scene) { s.restart() },
		"kill":  func(s *scene) { s.kill() },
		"kill in a stop": func(s *scene) {
			succeed(s.t, s.Save())
			s.kill()
		},
	}
	for name, end := range ends {
		for _, refusing := range []string{"c", "d"} {
			t.Run(name+" after a refusal by "+refusing, func(t *testing.T) {
				inScene(t, "", func(t *testing.T, s *scene) {
					s.topic().Pause(true)
					channelOf(t, s.topic(), "d")
					s.fill("a", "b", "c")
					s.disk.Fail(testdisk.Write, "t?"+refusing+".*")
					s.topic().Pause(false)
					synctest.Wait()
					persist(t, s.Broker)
					s.disk.Mend()
					end(s)
					for _, channel := range []string{"c", "d"} {
						got := drain(t, channelOf(t, s.topic(), channel))
						if name == "kill" && channel != refusing { // it may have had the batch before
							got = got[:min(len(got), 3)]
						}
						wantBodies(t, got, "a", "b", "c")
					}
					s.restart()
					s.wantLeft()
				}, withoutMemory, func(o *Options) { o.SyncEvery = 1 })
			})
		}
	}
}

func TestInterruptedCopyFromMemorySurvivesAKillInAStop(t *testing.T) {
	for _, refusing := range []string{"c", "d"} {
		inScene(t, "", func(t *testing.T, s *scene) {
			channelOf(t, s.topic(), "d")
			s.fill("a", "b") // they fill the memory of the channels
			s.topic().Pause(true)
			s.fill("c", "d")
			s.disk.Fail(testdisk.Write, "t?"+refusing+".*")
			s.topic().Pause(false)
			synctest.Wait()
			s.disk.Mend()
			succeed(t, s.Save())
			s.kill()
			for _, c := range s.topic().Channels() {
				wantBodies(t, slices.Sorted(slices.Values(drain(t, c))), "a", "b", "c", "d")
			}
		}, func(o *Options) { o.MemQueueSize = 2 })
	}
}

func TestEphemeralQueuesKeepMessagesForTheRelay(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		tp := topicOf(t, s.Broker, "e#ephemeral")
		publish(t, tp, "a", "b")
		c := channelOf(t, tp, "c#ephemeral")
		synctest.Wait()
		publish(t, tp, "c", "d")
		wantBodies(t, drain(t, c), "a", "b", "c", "d")
	}, withoutMemory, func(o *Options) { o.Relayed = func(string) bool { return true } })
}

// resume ends the topic's pause, and lets it copy what it can.
func (s *scene) resume() {
	s.topic().Pause(false)
	synctest.Wait()
}

func (s *scene) wantDepths(ofTopic, ofChannel int64) {
	s.t.Helper()
	if a, b := topicDepth(s.topic()), s.channel().Depth(); a != ofTopic || b != ofChannel {
		s.t.Errorf("the topic has %d messages and the channel %d, want %d and %d", a, b, ofTopic, ofChannel)
	}
}

func TestWithoutRoomALoneChannelGetsOneBatchAtATime(t *testing.T) {
	for _, fromMemory := range []bool{true, false} {
		inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
			if !fromMemory {
				s.restart(withoutMemory)
			}
			for _, texts := range [][]string{{"a", "b", "c"}, {"d"}} {
				room.full.Store(false)
				s.topic().Pause(true)
				s.fill(texts...)
				room.full.Store(true)
				s.resume()
			}
			s.wantDepths(1, 3)
			room.want(t, overflow.Replacing, 1, 0)
			q := &s.topic().queue
			q.mu.Lock()
			if claims := q.disk.claimedBlocks > 0; claims != fromMemory {
				t.Errorf("the batch that waits is from memory: %t, and claims room: %t", fromMemory, claims)
			}
			q.mu.Unlock()
			if err := s.topic().Put(bodies(0, "e")); (err == nil) != fromMemory { // it waits behind that batch
				t.Errorf("the topic has memory: %t; got %v", fromMemory, err)
			}
		})
	}
}

func TestOnlyAStarvedChannelOnAFullDiskBorrowsABatch(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*scene)
		borrows bool
	}{
		"starved":                 {func(*scene) {}, true},
		"paused":                  {func(s *scene) { s.channel().Pause(true) }, false},
		"with a retry that waits": {func(s *scene) { put(s.t, s.channel(), dueLater("l")) }, false},
		"on a disk that fails":    {func(s *scene) { s.disk.Fail(testdisk.Write, "t:c*") }, false},
	} {
		inScene(t, "", func(t *testing.T, s *scene) {
			s.pauseOnFullDisk("a")
			s.worker(Terms{})
			c.change(s)
			before := s.channel().contents.stored
			s.resume()
			if depth, counted := s.channel().Depth(), s.channel().contents.stored-before; (depth > 0) != c.borrows || int64(counted) != depth {
				t.Errorf("%s: the channel has %d messages, and has counted %d", name, depth, counted)
			}
		}, withoutMemory)
	}
}

func TestBorrowedBatchStaysOnDiskUntilAStopWouldFit(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		s.restart(withoutMemory)
		s.pauseOnFullDisk("a")
		s.worker(Terms{})
		room.full.Store(true)
		s.resume()
		s.disk.Mend() // a small file fits again
		time.Sleep(copyRetry)
		s.wantDepths(1, 1)
		room.full.Store(false)
		time.Sleep(copyRetry)
		s.wantDepths(0, 1)

		s.topic().Pause(true)
		s.fill("b")
		room.full.Store(true)
		s.resume()
		if topicDepth(s.topic()) > 0 {
			t.Error("the topic keeps a batch that the channel has stored, so a stop would repeat it")
		}
	})
}

func TestBorrowedBatchFromMemoryDoesNotStayInTheTopic(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, _ *testRoom) {
		s.pauseOnFullDisk("a")
		defer s.disk.Mend()
		s.worker(Terms{})
		synctest.Wait()
		s.options.MemQueueSize = 0 // so that the channel's copy needs the disk
		s.resume()
		s.wantDepths(0, 1)
	})
}

func TestPartlyCopiedBatchReachesEachChannelOnce(t *testing.T) {
	for name, c := range map[string]struct {
		fromMemory bool
		end        func(*scene)
	}{
		"a stop on a disk that works again": {end: func(*scene) {}},
		"a drain": {end: func(s *scene) {
			s.Suspend(true)
			s.topic().Transfer(new(receiver).take)
		}},
		"a stop, with a batch from memory": {fromMemory: true, end: func(s *scene) { s.Save() }},
	} {
		t.Run(name, func(t *testing.T) {
			inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
				if !c.fromMemory {
					s.restart(withoutMemory)
				}
				s.fill("a", "b", "c")
				channelOf(t, s.topic(), "other")
				s.topic().Pause(true)
				s.fill("d")
				s.disk.Fail(testdisk.Write, "t:c.*")
				s.resume()
				time.Sleep(copyRetry + roomRetry)
				room.want(t, overflow.Replacing, 1, 0) // only for the copy that is missing
				c.end(s)
				s.disk.Mend()
				succeed(t, s.Save())
				s.restart()
				s.wantDepths(0, 4)
				if n := channelOf(t, s.topic(), "other").Depth(); n != 1 {
					t.Errorf("the channel that had the batch has %d messages", n)
				}
			})
		})
	}
}

func TestStopLeavesABatchInTheTopicThatNoChannelHas(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		s.restart(withoutMemory)
		s.fill("a")
		s.topic().Pause(true)
		s.fill("b")
		room.full.Store(true)
		s.resume()
		succeed(t, s.Save())
		s.wantDepths(1, 1) // its copies would take the room of messages in memory
	})
}
