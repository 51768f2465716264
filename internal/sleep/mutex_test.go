package sleep

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestHoldersOfAMutexSleepInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		var holders sync.WaitGroup
		began := time.Now()
		for range 3 {
			holders.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Hour)
			})
		}
		if holders.Wait(); time.Since(began) != 3*time.Hour {
			t.Errorf("three holders took %v, want an hour each", time.Since(began))
		}
	})
}
