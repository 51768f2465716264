package delivery

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

type witnessedChannel struct {
	mu      sync.Mutex
	witness RecentAnswers
}

func channelThatFinished(d Delivery) *witnessedChannel {
	c := &witnessedChannel{}
	c.witness.Mu = &c.mu
	c.mu.Lock()
	defer c.mu.Unlock()
	c.witness.Remember(Source{}, d, Finished, 0, 0, 1)
	return c
}

func TestWitnessKeepsNoDeletedChannelInMemory(t *testing.T) {
	c := weak.Make(channelThatFinished(Delivery{ID: 1}))
	runtime.GC()
	if c.Value() != nil {
		t.Error("the channel is still in memory")
	}
}

func TestWitnessForgetsOldAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := Delivery{ID: 1}
		c := channelThatFinished(d)
		for _, want := range []int{1, 0} {
			runtime.GC()
			time.Sleep(answerLife + time.Second)
			c.mu.Lock()
			if got := c.witness.Claims(map[Delivery]bool{d: true}, 0); len(got) != want {
				t.Errorf("got %v, want %d answers", got, want)
			}
			c.mu.Unlock()
		}
	})
}
