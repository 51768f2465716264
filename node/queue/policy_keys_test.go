package queue

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

func TestKeyedJobsWaitUntilTheirDeliveryIsWritten(t *testing.T) {
	inScene(t, byLetter+"max-attempts=1", func(t *testing.T, s *scene) {
		s.fill("a1", "b1", "a2")
		sub := s.worker(Terms{})
		s.disk.Fail(testdisk.Sync, "*")
		wantNow(t, sub)
		s.disk.Mend()
		time.Sleep(5 * time.Second)
		finishAll(t, sub, wantNow(t, sub, "a1", "b1"))
		wantNow(t, sub, "a2")
	})
}

func TestJobsBehindTheirKeysAreNotOverlooked(t *testing.T) {
	for name, test := range map[string]func(*scene, *Subscription){
		"the key is unset": func(s *scene, sub *Subscription) {
			s.setPolicy("durability=fsync")
			wantNow(s.t, sub, "a2", "a3")
		},
		"the oldest is dropped": func(s *scene, sub *Subscription) {
			s.setPolicy(byLetter + keepTwo)
			s.fill("a4")
			s.setPolicy("durability=fsync")
			wantNow(s.t, sub, "a3", "a4")
		},
		"the node drains": func(s *scene, _ *Subscription) {
			s.Suspend(true)
			other := receiver{left: -1}
			_, err := s.channel().Transfer(other.take, true)
			succeed(s.t, err)
			wantBodies(s.t, other.bodies(), "a1", "a2", "a3")
			s.kill()
			s.wantLeft()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, byLetter, func(t *testing.T, s *scene) {
				s.fill("a1", "a2", "a3")
				sub := s.worker(Terms{})
				wantNow(t, sub, "a1")
				test(s, sub)
			})
		})
	}
}

func TestFillTakesABacklogButNothingThatComesDuringItsCommit(t *testing.T) {
	inScene(t, byLetter, func(t *testing.T, s *scene) {
		large := strings.Repeat("x", takeBytes)
		s.fill("a"+large, "b"+large, "c"+large, "d")
		sub := s.worker(Terms{})
		sub.SetReady(3)
		synctest.Wait()
		s.disk.Before(func(op testdisk.Op, _ string) error {
			if op == testdisk.Sync {
				s.disk.Mend()
				sub.SetReady(4) // the fourth job becomes available
			}
			return nil
		})
		if got := sub.Fill(make([]message.Message, 0, 10), 10*takeBytes); len(got) != 3 {
			t.Errorf("got %d jobs, want the 3 that were available at first", len(got))
		}
		wantNow(t, sub, "d")
	})
}

func TestOldestAreFoundInAnUnsortedQueue(t *testing.T) {
	var memory memqueue.FIFO
	for _, digit := range "58397140" {
		memory.Push([]message.Message{{Timestamp: int64(digit), Body: string(digit)}}, nil)
	}
	const sorted = "01345789"
	for n := 1; n <= len(sorted)+1; n++ {
		got := ""
		for _, m := range (memoryPlace{&memory}).oldest(n) {
			got += m.Body
		}
		if want := sorted[:min(n, len(sorted))]; got != want {
			t.Errorf("the %d oldest are %s, want %s", n, got, want)
		}
	}
}

func TestOldestAreFoundBehindTheVeryOldest(t *testing.T) {
	var memory memqueue.FIFO
	for _, age := range []int64{1, 7, 8, 9, 2} {
		memory.Push([]message.Message{{ID: message.ID(age), Timestamp: age}}, nil)
	}
	wantIDs(t, memoryPlace{&memory}.oldest(2), 1, 2)
}

func TestFillEndsAtItsSizeOrWithTheLastMessage(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.fill(slices.Repeat([]string{strings.Repeat("x", takeBytes)}, 5)...)
		sub := s.worker(Terms{})
		for _, want := range []int{3, 2} {
			if got := sub.Fill(make([]message.Message, 0, 10), 3*takeBytes); len(got) != want {
				t.Errorf("got %d messages, want %d", len(got), want)
			}
		}
	})
}
