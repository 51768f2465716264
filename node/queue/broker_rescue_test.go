package queue

import (
	"context"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// failToSave begins a stop on a disk that fails the writes to the files with a prefix.
func (s *scene) failToSave(prefix string, err error) {
	s.t.Helper()
	s.disk.Before(func(op testdisk.Op, name string) error {
		if op == testdisk.Write && strings.HasPrefix(name, prefix) {
			return err
		}
		return nil
	})
	wantError(s.t, s.Save(), err)
}

// wantRescued moves the unsaved messages, and compares them as "QUEUE BODY" in alphabetical order.
func (s *scene) wantRescued(r *Rescue, want ...string) {
	s.t.Helper()
	var mu sync.Mutex
	var got []string
	_ = r.Move(s.t.Context(), func(topic, channel string) func([]message.Message) error {
		return func(batch []message.Message) error {
			mu.Lock()
			defer mu.Unlock()
			for _, m := range batch {
				if m.Due > time.Now().UnixNano() {
					m.Body += " later"
				}
				got = append(got, QueueName(topic, channel)+" "+m.Body)
			}
			return nil
		}
	})
	slices.Sort(got)
	wantBodies(s.t, got, want...)
}

// endRescue closes the broker, checks the result, and starts again on a working disk.
func (s *scene) endRescue(r *Rescue, saved, moved, lost int64) {
	s.t.Helper()
	if err := s.Close(); err == nil && lost > 0 {
		s.t.Error("a stop that loses messages reports no error")
	}
	if a, b, c := r.Result(); a != saved || b != moved || c != lost {
		s.t.Errorf("got %d saved, %d moved and %d lost, want %d, %d and %d", a, b, c, saved, moved, lost)
	}
	s.kill()
}

func TestRescueMovesMessagesInEveryState(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		channelOf(t, s.topic(), "tail#ephemeral")
		s.run(Terms{}, "running")
		s.fill("waiting")
		deferred := bodies(0, "deferred")
		deferred[0].Due = time.Now().Add(time.Minute).UnixNano()
		succeed(t, s.topic().Put(deferred))
		for _, topic := range []string{"t2", "t#ephemeral", "fits"} {
			succeed(t, topicOf(t, s.Broker, topic).Put(bodies(0, "unread")))
		}
		s.failToSave("t", syscall.ENOSPC)
		r := s.BeginRescue()
		if r.Unsaved() != 4 {
			t.Errorf("%d messages count as unsaved, want 4", r.Unsaved())
		}
		s.wantRescued(r, "t2 unread", "t:c deferred later", "t:c running", "t:c waiting")
		if moved := s.channel().moved.Load(); moved != 3 {
			t.Errorf("the channel counts %d messages as moved, so the others pass for finished", moved)
		}
		s.endRescue(r, 1, 4, 0)
		s.wantLeft()
	})
}

func TestRescueMovesNothingThatADiskHas(t *testing.T) {
	for name, stop := range map[string]func(*scene){
		"space has returned": func(s *scene) {
			s.channel()
			s.fill("a", "b")
			s.failToSave("t", syscall.ENOSPC)
			s.disk.Mend()
		},
		"the jobs in flight have copies": func(s *scene) {
			s.run(Terms{}, "a", "b")
			s.failToSave("nsqd.dat", syscall.ENOSPC)
			s.disk.Fail(testdisk.Write, "*")
		},
		"their copies fit by now": func(s *scene) {
			s.run(Terms{}, "a", "b")
			s.failToSave("t", syscall.ENOSPC)
			s.disk.Fail(testdisk.Write, "t:c.*")
		},
		"the topic has kept the batch": func(s *scene) {
			s.restart(withoutMemory)
			s.pauseOnFullDisk("a", "b")
			worker := s.worker(Terms{})
			s.topic().Pause(false)
			wantNow(s.t, worker, "a", "b")
			wantError(s.t, s.Save(), syscall.ENOSPC)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, "", func(t *testing.T, s *scene) {
				stop(s)
				r := s.BeginRescue()
				s.wantRescued(r)
				s.endRescue(r, 2, 0, 0)
				s.wantLeft("a", "b")
			})
		})
	}
}

func TestJobThatEndsDuringARescueIsNotMoved(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		worker := s.worker(Terms{})
		s.fill("running")
		jobs := wantNow(t, worker, "running")
		worker.SetReady(0)
		s.fill("waiting")
		s.failToSave("t", syscall.ENOSPC)
		r := s.BeginRescue()
		succeed(t, r.Move(t.Context(), func(string, string) func([]message.Message) error {
			return func([]message.Message) error {
				finishAll(t, worker, jobs)
				return nil
			}
		}))
		s.endRescue(r, 0, 1, 0)
	})
}

func TestRescueLeavesDurableMessagesInTheirJournal(t *testing.T) {
	inScene(t, "durability=disk", func(t *testing.T, s *scene) {
		s.run(Terms{}, "a")
		succeed(t, s.Save())
		r := s.BeginRescue()
		s.wantRescued(r)
		s.endRescue(r, 0, 0, 0)
		s.wantLeft("a")
	})
}

func TestRescueLeavesALackOfDescriptorsToTheLastSave(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.channel()
		s.fill("a")
		s.failToSave("t", syscall.EMFILE)
		r := s.BeginRescue()
		s.wantRescued(r)
		s.disk.Mend()
		s.endRescue(r, 1, 0, 0)
		s.wantLeft("a")
	})
}

func TestMessagesThatNoNodeTakesGetALastSave(t *testing.T) {
	refuse := func(string, string) func([]message.Message) error {
		return func([]message.Message) error { return errNoRoom }
	}
	for _, spaceReturns := range []bool{true, false} {
		inScene(t, "", func(t *testing.T, s *scene) {
			s.channel()
			s.fill("a", "b")
			s.failToSave("t", syscall.ENOSPC)
			r := s.BeginRescue()
			wantError(t, r.Move(t.Context(), refuse), errNoRoom)
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			wantError(t, r.Move(ended, refuse), context.Canceled)
			if !spaceReturns {
				s.endRescue(r, 0, 0, 2)
				return
			}
			s.disk.Mend()
			s.endRescue(r, 2, 0, 0)
			s.wantLeft("a", "b")
		})
	}
}

func TestRescueReportsAJobInFlightThatIsLost(t *testing.T) {
	for failure, want := range map[error]error{syscall.ENOSPC: errNoRoom, syscall.EMFILE: syscall.EMFILE} {
		inScene(t, "", func(t *testing.T, s *scene) {
			s.run(Terms{}, "a")
			s.failToSave("t", failure)
			r := s.BeginRescue()
			wantError(t, r.Move(t.Context(), func(string, string) func([]message.Message) error {
				return func([]message.Message) error { return errNoRoom }
			}), want)
			s.endRescue(r, 0, 0, 1)
		})
	}
}

func TestRescueCountsOnlyWhatThisStopHasToSave(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.run(Terms{}, "a")
		succeed(t, s.Save())
		s.kill() // the start moves the job's copy to the disk queue
		succeed(t, s.Save())
		s.endRescue(s.BeginRescue(), 0, 0, 0)
	})
	inScene(t, "durability=disk", func(t *testing.T, s *scene) {
		s.run(Terms{}, "a")
		succeed(t, s.Save())
		if n := s.BeginRescue().Unsaved(); n > 0 {
			t.Errorf("%d messages of a journal count as unsaved", n)
		}
	})
}

func TestRescueKeepsADeferredMessageDeferred(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		put(t, s.channel(), dueLater("a"))
		s.failToSave("t", syscall.EMFILE)
		if s.wantRescued(s.BeginRescue()); s.channel().Depth() > 0 {
			t.Error("it counts as waiting")
		}
	})
}

func TestRescueFindsAllOfAFullBatchThatTheTopicHasKept(t *testing.T) {
	for count, size := range map[int]int{copyBatch + 1: 1, 4: MoveBytes * 3 / 4} {
		inScene(t, "", func(t *testing.T, s *scene) {
			s.pauseOnFullDisk(slices.Repeat([]string{strings.Repeat("x", size)}, count)...)
			s.worker(Terms{})
			s.resume()
			wantError(t, s.Save(), syscall.ENOSPC)
			if n := s.BeginRescue().Unsaved(); n > 0 {
				t.Errorf("%d messages would be moved, and come again from the disk", n)
			}
		}, withoutMemory)
	}
}

func TestRescueFindsABatchThatWaitsForRoom(t *testing.T) {
	inRoom(t, "", func(t *testing.T, s *scene, room *testRoom) {
		s.fill("a", "b", "on disk")
		s.topic().Pause(true)
		s.fill("c")
		room.full.Store(true)
		s.resume()
		s.topic().queue.failing.Store(false) // the stop comes just as the copy is tried again
		s.failToSave("t", syscall.ENOSPC)
		s.wantRescued(s.BeginRescue(), "t c", "t:c a", "t:c b")
		s.disk.Mend()
	})
}

func TestRescueRepeatsNoJobWithACopyBesideUnsavedMessages(t *testing.T) {
	for name, spaceReturns := range map[string]bool{"moved": false, "saved": true} {
		t.Run(name, func(t *testing.T) {
			inScene(t, "", func(t *testing.T, s *scene) {
				worker, ids := s.run(Terms{}, "requeued", "running")
				s.fill("waiting")
				s.failToSave("t:c.", syscall.ENOSPC)
				requeueNow(t, worker, ids[:1])
				moved := []string{"t:c waiting"}
				if spaceReturns {
					s.disk.Mend()
					moved = nil
				}
				s.wantRescued(s.BeginRescue(), moved...)
				s.kill()
				s.wantDepths(0, int64(3-len(moved)))
			})
		})
	}
}

func TestRescueFindsAllOfAKeptBatchAfterAFailedRead(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.pauseOnFullDisk(slices.Repeat([]string{strings.Repeat("x", 1000)}, 100)...) // more than one read returns
		s.worker(Terms{})
		s.resume()
		wantError(t, s.Save(), syscall.ENOSPC)
		reads := 0
		s.disk.Before(func(op testdisk.Op, name string) error {
			if op == testdisk.Read && strings.HasPrefix(name, "t.diskqueue.0") {
				if reads++; reads == 2 {
					return testdisk.Err
				}
			}
			return nil
		})
		if n := s.BeginRescue().Unsaved(); n > 0 || reads < 2 {
			t.Errorf("after %d reads, %d messages would be moved, and come again from the disk", reads, n)
		}
	}, withoutMemory)
}
