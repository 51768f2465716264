package queue

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

var errNoRoom = errors.New("no room")

// testRoom refuses all but a sidecar's writes while it is full.
type testRoom struct {
	full                               atomic.Bool
	claimed, claimants, asked, writing atomic.Int64

	// latest is the last write that was asked about, or nil.
	latest atomic.Pointer[overflow.Write]
}

func (r *testRoom) Claim(delta int64)         { r.claimed.Add(delta) }
func (r *testRoom) CountClaimant(delta int64) { r.claimants.Add(delta) }
func (r *testRoom) End(w overflow.Write)      { r.writing.Add(-w.ToDisk) }
func (r *testRoom) AdmitDurable(string) error { return r.Health() }
func (*testRoom) IsFull(err error) bool       { return errors.Is(err, errNoRoom) }
func (r *testRoom) MayHaveRecovered() bool    { return !r.full.Load() }
func (*testRoom) FileSize() int64             { return 100 }
func (*testRoom) StopFileSize() int64         { return never }

func (*testRoom) AdmitQueued(string) error               { return nil }
func (*testRoom) Space() (free, reserve int64)           { return 1 << 40, 0 }
func (*testRoom) AdmitWithin(policy.Budget, int64) error { return ErrFull }

func (r *testRoom) Health() error {
	if r.full.Load() {
		return errNoRoom
	}
	return nil
}

func (r *testRoom) Check(w overflow.Write) error {
	r.latest.Store(&w)
	if r.asked.Add(1); r.full.Load() && w.Kind != overflow.Rescue {
		return errNoRoom
	}
	return nil
}

func (r *testRoom) Begin(w overflow.Write) error {
	err := r.Check(w)
	if err == nil {
		r.writing.Add(w.ToDisk)
	}
	return err
}

// inRoom runs a test with memory for two messages in each queue, and checks that it leaves no space booked.
func inRoom(t *testing.T, settings string, test func(*testing.T, *scene, *testRoom)) {
	room := new(testRoom)
	inScene(t, settings, func(t *testing.T, s *scene) {
		test(t, s, room)
		succeed(t, s.Close())
		if claimed, writing := room.claimed.Load(), room.writing.Load(); claimed != 0 || writing != 0 {
			t.Errorf("after the stop %d bytes are claimed, and %d are being written", claimed, writing)
		}
		if n := room.claimants.Load(); n != 0 {
			t.Errorf("after the stop %d queues count as unsaved", n)
		}
	}, func(o *Options) {
		o.Room, o.Overflow, o.MemQueueSize, o.MaxMsgSize, o.MaxBytesPerFile = room, room, 2, 1<<20, 1<<20
	})
}

func TestClaimFollowsTheMessagesThatAreOnlyInMemory(t *testing.T) {
	const size = 100_000
	body := strings.Repeat("x", size)
	for settings, each := range map[string]int64{"durability=memory": 1, "durability=disk": 0} {
		inRoom(t, settings, func(t *testing.T, s *scene, room *testRoom) {
			wantClaim := func(when string, messages int64) {
				if got := room.claimed.Load(); got/size != messages*each {
					t.Errorf("%s: %d bytes are claimed, want %d messages", when, got, messages*each)
				}
			}
			succeed(t, s.topic().Put(bodies(0, body, body, body)))
			wantClaim("in the topic", 2)
			wantNow(t, s.worker(Terms{}), body, body, body)
			wantClaim("in flight", 3)
			later := bodies(0, body)
			later[0].Due = time.Now().Add(time.Minute).UnixNano()
			succeed(t, s.topic().Put(later))
			wantClaim("with a deferred one", 4)
			succeed(t, s.channel().Empty())
			wantClaim("emptied", 0)
		})
	}
}

func TestBatchWithoutRoomReachesNoChannel(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		room.full.Store(true)
		if s.fill("a", "b"); room.asked.Load() > 0 {
			t.Error("a publish that fits into memory has asked the disk")
		}
		topic, empty := s.topic(), channelOf(t, s.topic(), "empty")
		wantError(t, topic.Obstacle(), errNoRoom)
		wantError(t, topic.Put(bodies(0, "refused")), errNoRoom)
		wantError(t, topic.AcceptDrained(nil, bodies(7, "refused"), false, topic.Accept), errNoRoom)
		wantError(t, topic.AcceptDrained(s.channel(), bodies(7, "refused"), false, s.channel().Accept), errNoRoom)
		if empty.Depth() > 0 {
			t.Errorf("the channel with room has got %d refused messages", empty.Depth())
		}
		succeed(t, topic.AcceptDrained(s.channel(), bodies(8, "of a sidecar"), true, s.channel().Accept))
		s.wantLeft("a", "b", "of a sidecar")
	})
}

func TestDropOldestDropsWhilePublishesAreRefused(t *testing.T) {
	for _, policyComesFirst := range []bool{true, false} {
		inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
			s.fill("a", "b", "c", "d", "e")
			room.full.Store(true)
			steps := []func(){
				func() { wantError(t, s.topic().Put(bodies(0, "refused")), errNoRoom) },
				func() { s.setPolicy("max-depth=2 when-full=drop-oldest") },
			}
			if policyComesFirst {
				slices.Reverse(steps)
			}
			for _, step := range steps {
				step()
			}
			s.wantLeft("d", "e")
		})
	}
}

func TestFilesAreSmallExceptInAStop(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, _ *testRoom) {
		s.fill(slices.Repeat([]string{strings.Repeat("x", 60)}, 5)...)
		succeed(t, s.Save())
		if found, _ := filepath.Glob(filepath.Join(s.options.DataPath, "*.diskqueue.0*.dat")); len(found) != 3 {
			t.Errorf("got the files %q, want one for each message that has overflowed", found)
		}
	})
}

func TestHealthReturnsWhenAFullDiskTakesWritesAgain(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, _ *testRoom) {
		s.fill("a", "b")
		s.disk.Before(func(op testdisk.Op, _ string) error {
			if op == testdisk.Write {
				return syscall.EDQUOT // which the free space does not show
			}
			return nil
		})
		wantError(t, s.topic().Put(bodies(0, "refused")), syscall.EDQUOT)
		time.Sleep(time.Minute)
		wantError(t, s.Health(), syscall.EDQUOT)
		s.disk.Mend()
		time.Sleep(time.Minute)
		succeed(t, s.Health())
	})
}

func TestEphemeralTopicWithAnOrdinaryChannelIsRefusedToo(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		topic := topicOf(t, s.Broker, "t#ephemeral")
		channelOf(t, topic, "c")
		channelOf(t, topic, "c#ephemeral")
		room.full.Store(true)
		wantError(t, topic.Put(bodies(0, "a", "b", "c")), errNoRoom)
	})
}

func TestResumedBacklogWithoutRoomWaitsForItsConsumers(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		other := channelOf(t, s.topic(), "other")
		s.topic().Pause(true)
		s.fill("a", "b", "c", "d")
		room.full.Store(true)
		s.topic().Pause(false)
		if time.Sleep(time.Second); other.Depth() != 2 {
			t.Errorf("a channel without a consumer has %d messages, want the 2 that fit into memory", other.Depth())
		}
		subscribe(t, other, 1, Terms{})
		worker := s.worker(Terms{})
		time.Sleep(time.Second)
		wantNow(t, worker, "a", "b", "c", "d")
	})
}

func TestStopKeepsABatchOnDiskThatOneChannelCouldNotStore(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		channelOf(t, s.topic(), "other")
		s.topic().Pause(true)
		s.fill("a", "b")
		s.disk.Fail(testdisk.Write, "t:c.*")
		s.topic().Pause(false)
		synctest.Wait()
		succeed(t, s.Save())
		s.restart()
		s.wantLeft("a", "b")
	}, withoutMemory)
}

// pauseOnFullDisk leaves messages in the paused topic, and no space for the channel's copies of them.
func (s *scene) pauseOnFullDisk(texts ...string) {
	s.topic().Pause(true)
	s.fill(texts...)
	s.disk.Before(func(op testdisk.Op, name string) error {
		if op == testdisk.Write && (strings.HasPrefix(name, "t:c") || name == "nsqmesh.space-probe") {
			return syscall.ENOSPC
		}
		return nil
	})
}

func TestBacklogOnAFullDiskStaysThereUntilItIsFinished(t *testing.T) {
	wantAllAfterStop := func(s *scene) {
		time.Sleep(2 * roomRetry)
		wantError(s.t, s.Save(), syscall.ENOSPC)
		wantError(s.t, s.Close(), syscall.ENOSPC)
		s.kill()
		s.wantLeft("a", "b")
	}
	for name, test := range map[string]func(*scene, *Subscription, []message.Message){
		"a stop loses nothing": func(s *scene, _ *Subscription, _ []message.Message) {
			wantAllAfterStop(s)
		},
		"another topic's write does not count as space": func(s *scene, _ *Subscription, _ []message.Message) {
			succeed(s.t, topicOf(s.t, s.Broker, "other").Put(bodies(0, "fits into the last block")))
			wantAllAfterStop(s)
		},
		"a drain that fails loses nothing": func(s *scene, _ *Subscription, _ []message.Message) {
			s.Suspend(true)
			_, err := s.topic().Transfer(func([]message.Message) error { return errNoRoom })
			wantError(s.t, err, errNoRoom)
			wantAllAfterStop(s)
		},
		"finished jobs do not return": func(s *scene, worker *Subscription, jobs []message.Message) {
			finishAll(s.t, worker, jobs)
			s.restart()
			s.wantLeft()
		},
		"long jobs hold nothing up once there is space": func(s *scene, worker *Subscription, _ []message.Message) {
			s.disk.Mend()
			if time.Sleep(2 * roomRetry); !s.topic().queue.isEmpty() {
				s.t.Error("the topic still holds the batch")
			}
			s.fill("c")
			wantNow(s.t, worker, "c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, "", func(t *testing.T, s *scene) {
				s.pauseOnFullDisk("a", "b")
				worker := s.worker(Terms{})
				s.topic().Pause(false)
				test(s, worker, wantNow(t, worker, "a", "b"))
			}, withoutMemory)
		})
	}
}

// Another node asks for messages only once the channel has some.
func TestBacklogOnAFullDiskReachesTheConsumersOfAnotherNode(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.pauseOnFullDisk("a", "b")
		defer s.disk.Mend()
		node, _ := subscribe(t, s.channel(), 0, Terms{Remote: true})
		s.topic().Pause(false)
		if time.Sleep(2 * copyRetry); s.channel().Depth() > 0 {
			t.Error("messages have left the disk although no consumer is ready")
		}
		node.Report(Load{Room: 2})
		time.Sleep(2 * copyRetry)
		node.Ask(2, nil)
		if got := take(node); len(got) != 2 {
			t.Errorf("the node got %d of %d waiting messages, want 2", len(got), s.channel().Depth())
		}
	}, withoutMemory)
}

// dueLater returns a batch that is deferred for an hour.
func dueLater(texts ...string) []message.Message {
	batch := bodies(1, texts...)
	for i := range batch {
		batch[i].Due = time.Now().Add(time.Hour).UnixNano()
	}
	return batch
}

// record is the size on disk of a message with a body of one byte.
const record = 1 + recordCost

func wantUnsaved(t *testing.T, c *Channel, records int64) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := c.unsavedBytes(); got != records*record {
		t.Errorf("a stop would write %d bytes, want %d records of %d", got, records, record)
	}
}

func TestClaimHasAWholeRecordForEachOwnMessage(t *testing.T) {
	inRoom(t, "durability=disk", func(t *testing.T, s *scene, room *testRoom) {
		s.fill("j")
		s.setPolicy("") // the journal stays, and new messages are only in memory
		if room.claimed.Load() != 0 {
			t.Errorf("%d bytes are claimed for nothing", room.claimed.Load())
		}
		put(t, s.channel(), dueLater("a"))
		wantUnsaved(t, s.channel(), 1)
		if room.claimed.Load() < blocksPerQueue*diskBlock {
			t.Errorf("%d bytes are too few for the queue's files", room.claimed.Load())
		}
		if n := room.claimants.Load(); n != 1 {
			t.Errorf("%d queues count as unsaved, want 1", n)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := afterCrash(t) // with two suspects, and three jobs in flight
		put(t, c, bodies(9, "w"))
		wantUnsaved(t, c, 6)
	})
	synctest.Test(t, func(t *testing.T) {
		c, source := withSource(t, testOptions(t))
		s, _ := subscribe(t, c, 1, Terms{})
		source.lend(1, 1)
		wantIDs(t, take(s), 1)
		wantUnsaved(t, c, 0)
	})
}

// want checks the last write that was asked about, in records. With none for the disk, nothing must have been asked.
func (r *testRoom) want(t *testing.T, kind overflow.Kind, toDisk, toMemory int64) {
	t.Helper()
	got, want := r.latest.Swap(nil), overflow.Write{Topic: "t", Kind: kind, ToDisk: toDisk * record, ToMemory: toMemory * record}
	if (got == nil) != (toDisk == 0) || (got != nil && *got != want) {
		t.Errorf("the disk was asked about %+v, want %+v", got, want)
	}
}

func (r *testRoom) wantUnasked(t *testing.T) {
	t.Helper()
	r.want(t, 0, 0, 0)
}

func TestPublishTellsTheDiskWhatItWouldWrite(t *testing.T) {
	inRoom(t, "max-depth=4 when-full=drop-oldest", func(t *testing.T, s *scene, room *testRoom) {
		s.fill("a", "b")
		succeed(t, s.topic().Put(dueLater("l")))
		room.wantUnasked(t)
		s.fill("c")
		room.want(t, overflow.Passing, 1, 0)
		s.fill("d")
		room.want(t, overflow.Growing, 1, 0)
		s.fill("e")
		room.want(t, overflow.Replacing, 1, 0)
		succeed(t, s.topic().Put(append(dueLater("l"), bodies(0, "f")...))) // nothing is dropped for a deferred message
		room.want(t, overflow.Growing, 2, 0)

		other := channelOf(t, s.topic(), "before")
		s.fill("g")
		room.want(t, overflow.Replacing, 1, 1)
		put(t, other, bodies(1, "x", "y"))
		if w := s.topic().overflowIn(s.topic().route.Load(), []*Channel{other, s.channel()}, smallestBatch()); w.Kind != overflow.Growing {
			t.Errorf("got %+v, although one backlog grows", w)
		}
	})
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		succeed(t, s.topic().Put(bodies(0, "a", "b")))
		succeed(t, s.topic().Put(dueLater("l"))) // in a topic it waits like any other
		room.want(t, overflow.Passing, 1, 0)
		s.topic().Pause(true)
		channelOf(t, s.topic(), "other")
		s.fill("c")
		room.want(t, overflow.Growing, 1, 2) // the second channel will need a copy of the topic's memory
	})
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		s.topic().Pause(true)
		channelOf(t, s.topic(), "other")
		s.fill("a", "b", "c")
		room.want(t, overflow.Passing, 3, 0)
	})
}

func TestDeferredMessagesBeyondTheMemoryBudgetAreABacklog(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		s.restart(func(o *Options) { o.MemoryLimit = smallLimit })
		for s.channel().contents.disk.Delays().Count() == 0 {
			succeed(t, s.topic().Put(dueLater(strings.Repeat("x", 100_000))))
		}
		succeed(t, s.topic().Put(dueLater("l")))
		room.want(t, overflow.Growing, 1, 0)
	})
}

func TestWriteIsBookedUntilItIsOnDisk(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		s.fill("a", "b")
		s.disk.Before(func(op testdisk.Op, name string) error {
			if op == testdisk.Write && strings.HasPrefix(name, "t:c.diskqueue.0") && room.writing.Load() == 0 {
				t.Error("another write could take the same space")
			}
			return nil
		})
		defer s.disk.Mend()
		s.fill("published")
		succeed(t, s.topic().AcceptDrained(nil, bodies(1, "drained"), false, s.topic().Accept))
		s.topic().Pause(true)
		s.fill("copied")
		s.topic().Pause(false)
		synctest.Wait()
	})
}

func TestDrainAsksForRoomAndDropsNothing(t *testing.T) {
	inRoom(t, "max-depth=2 when-full=drop-oldest", func(t *testing.T, s *scene, room *testRoom) {
		topic, c := s.topic(), s.channel()
		s.fill("a", "b")
		succeed(t, topic.AcceptDrained(nil, bodies(1, "c"), true, topic.Accept))
		room.wantUnasked(t)
		channelOf(t, topic, "other")
		succeed(t, topic.AcceptDrained(c, bodies(2, "d"), true, c.Accept))
		room.wantUnasked(t)
		succeed(t, topic.AcceptDrained(nil, bodies(3, "e"), true, topic.Accept))
		room.want(t, overflow.Rescue, 1, 1)
		succeed(t, topic.AcceptDrained(c, bodies(4, "f"), false, c.Accept))
		room.want(t, overflow.Growing, 1, 0)
		succeed(t, topic.AcceptDrained(nil, bodies(5, "g"), false, topic.Accept))
		room.want(t, overflow.Growing, 1, 1)
		s.wantLeft("a", "b", "c", "d", "e", "f", "g")
	})
}

func TestDurableTopicIsJudgedByItsBacklogAlone(t *testing.T) {
	inRoom(t, "durability=disk", func(t *testing.T, s *scene, room *testRoom) {
		s.fill("a", "b", "c")
		succeed(t, s.topic().Obstacle())
		succeed(t, s.topic().AcceptDrained(nil, bodies(1, "d"), false, s.topic().Accept))
		room.wantUnasked(t)
		room.full.Store(true)
		wantError(t, s.topic().Put(bodies(0, "refused")), errNoRoom)
	})
}

func TestFilesOfFinishedMessagesGoBeforeAPublishIsRefused(t *testing.T) {
	for _, freesEnough := range []bool{true, false} {
		for _, queue := range []string{"t", "t:c"} {
			inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
				disk := s.topic().queue.disk
				if queue == "t:c" {
					disk = s.channel().contents.disk
				}
				publish(t, s.topic(), "a", "b", "c")
				takeFrom(t, disk.Queue, 1)
				room.full.Store(true)
				s.disk.Before(func(op testdisk.Op, name string) error {
					if freesEnough && op == testdisk.Remove && strings.HasPrefix(name, queue+".") {
						room.full.Store(false)
					}
					return nil
				})
				if err := s.topic().Put(bodies(0, "d")); (err == nil) != freesEnough {
					t.Errorf("%s frees enough: %t; got %v", queue, freesEnough, err)
				}
				takeFrom(t, disk.Queue, 1)
				s.topic().Put(bodies(0, "e")) // is booked once at most
			})
		}
	}
}

func TestFilesNeverExceedTheConfiguredSize(t *testing.T) {
	o := Options{Overflow: new(testRoom), MaxBytesPerFile: 50}.withDefaults()
	for _, stopping := range []bool{false, true} {
		if o.stopping.Store(stopping); o.fileSize() != 50 {
			t.Errorf("in a stop: %t; got %d bytes", stopping, o.fileSize())
		}
	}
}

func TestDeletedChannelClaimsNoRoomForABatchThatItMissed(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		s.fill("a", "b")
		other := channelOf(t, s.topic(), "other")
		s.pauseOnFullDisk("missed")
		if s.resume(); other.Depth() != 1 {
			t.Fatal("the batch has not reached the other channel")
		}
		succeed(t, s.topic().DeleteChannel("c"))
		_, err := s.topic().Transfer(sendNowhere) // ends the interrupted copy
		succeed(t, errors.Join(err, other.Empty()))
		if claimed := room.claimed.Load(); claimed != 0 {
			t.Errorf("%d bytes are claimed for nothing", claimed)
		}
	})
}
