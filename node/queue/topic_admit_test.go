package queue

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

func TestRefusedBatchLeavesNoneOfItsMessages(t *testing.T) {
	for settings, want := range map[string]error{
		"durability=fsync key=/k require-fields=true": ErrNoField,
		"max-defer=1m": ErrTooLate,
	} {
		inScene(t, settings, func(t *testing.T, s *scene) {
			batch := bodies(0, `{"k":1}`, `{}`)
			batch[1].Due = time.Now().Add(time.Hour).UnixNano()
			wantError(t, s.topic().Put(batch), want)
			if !s.topic().WouldRefuse(batch) || s.topic().WouldRefuse(batch[:1]) {
				t.Error("WouldRefuse disagrees with Put")
			}
			s.wantLeft()
		})
	}
}

func TestDedupeSparesMovedMessages(t *testing.T) {
	inScene(t, "durability=fsync dedupe=bytes:0-1", func(t *testing.T, s *scene) {
		s.fill("a1", "a2", "b1")
		succeed(t, s.topic().Republish(bodies(0, "a3")))
		succeed(t, s.topic().Accept(bodies(1, "b2")))
		if new(PutGroup).Start(s.topic(), bodies(0, "b3"), nil) {
			t.Fatal("a group takes a batch without comparing its ids")
		}
		s.wantLeft("a1", "a3", "b1", "b2")
	})
}

func TestGroupTellsEachPublisherWhetherItsBatchIsStored(t *testing.T) {
	inScene(t, "durability=fsync", func(t *testing.T, s *scene) {
		sub := s.worker(Terms{})
		publishEach := func(texts ...string) (failures int) {
			var g PutGroup
			results := make(chan error, len(texts))
			for _, text := range texts {
				if !g.Start(s.topic(), bodies(0, text), func(err error) { results <- err }) {
					results <- s.topic().Put(bodies(0, text))
				}
			}
			g.Wait()
			for range texts {
				if <-results != nil {
					failures++
				}
			}
			return failures
		}
		healthy := publishEach("a", "b")
		wantNow(t, sub, "a", "b")
		s.Refuse(ErrBusy)
		refused := publishEach("c", "d")
		s.Refuse(nil)
		s.disk.Fail(testdisk.Sync, "*")
		if unsynced := publishEach("e", "f"); healthy != 0 || refused != 2 || unsynced != 2 {
			t.Errorf("%d, %d and %d publishes have failed, want 0, 2 and 2", healthy, refused, unsynced)
		}
	})
}

func TestPublishersThatShareAWriteKeepToMaxDepth(t *testing.T) {
	inScene(t, "durability=fsync max-depth=10", func(t *testing.T, s *scene) {
		c := s.channel()
		s.disk.Before(func(op testdisk.Op, _ string) error {
			if op == testdisk.Sync {
				time.Sleep(time.Millisecond)
			}
			return nil
		})
		var publishers sync.WaitGroup
		var stored atomic.Int64
		count := func(err error) {
			if err == nil {
				stored.Add(1)
			} else if !errors.Is(err, ErrFull) {
				t.Error(err)
			}
		}
		for i := range 40 {
			publishers.Go(func() {
				var g PutGroup
				if batch := bodies(0, "x"); i%2 == 0 || !g.Start(s.topic(), batch, count) {
					count(s.topic().Put(batch))
				}
				g.Wait()
			})
		}
		publishers.Wait()
		if stored.Load() != 10 || c.Depth() != 10 {
			t.Errorf("%d publishes have succeeded, and the depth is %d; want 10", stored.Load(), c.Depth())
		}
	})
}
