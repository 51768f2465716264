package sleep

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestRWMutexLetsTimePassAndKeepsWritersAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		var readers, writers, together atomic.Int64
		var all sync.WaitGroup
		for i := range 8 {
			all.Go(func() {
				for range 100 {
					lock, unlock, inside := m.RLock, m.RUnlock, &readers
					if i < 2 {
						lock, unlock, inside = m.Lock, m.Unlock, &writers
					}
					lock()
					inside.Add(1)
					time.Sleep(time.Duration(i+1) * time.Second)
					if r, w := readers.Load(), writers.Load(); w > 1 || (w == 1 && r > 0) {
						t.Errorf("%d readers and %d writers hold the lock", r, w)
					} else if r > 1 {
						together.Add(1)
					}
					inside.Add(-1)
					unlock()
				}
			})
		}
		if all.Wait(); together.Load() == 0 {
			t.Error("readers never held the lock together")
		}
	})
}

func TestTryLockGivesWayToReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		if m.RLock(); m.TryLock() {
			t.Fatal("got the lock beside a reader")
		}
		if m.RLock(); m.TryLock() { // RLock returns only if the first try has left nothing behind
			t.Fatal("got the lock beside two readers")
		}
		m.RUnlock()
		if m.RUnlock(); !m.TryLock() {
			t.Fatal("did not get a free lock")
		}
		var reading atomic.Bool
		go func() {
			m.RLock()
			reading.Store(true)
		}()
		if synctest.Wait(); reading.Load() {
			t.Error("a reader got the lock beside the writer")
		}
		m.Unlock()
		if synctest.Wait(); !reading.Load() {
			t.Error("the reader still waits")
		}
	})
}
