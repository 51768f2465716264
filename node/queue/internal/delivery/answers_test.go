package delivery

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

type testChannel struct {
	mu      sync.Mutex
	answers RecentAnswers
}

func channelThatFinished(d Delivery) *testChannel {
	c := &testChannel{}
	c.answers.Mu = &c.mu
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answers.Remember(Source{}, d, Finished, 0, 0, 1)
	return c
}

func TestRecentAnswersKeepNoDeletedChannelInMemory(t *testing.T) {
	c := weak.Make(channelThatFinished(Delivery{ID: 1}))
	runtime.GC()
	if c.Value() != nil {
		t.Error("the channel is still in memory")
	}
}

func TestRecentAnswersForgetOldAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := Delivery{ID: 1}
		c := channelThatFinished(d)
		for _, want := range []int{1, 0} {
			runtime.GC()
			time.Sleep(answerLife + time.Second)
			c.mu.Lock()
			if got := c.answers.Claims(map[Delivery]bool{d: true}, 0); len(got) != want {
				t.Errorf("got %v, want %d answers", got, want)
			}
			c.mu.Unlock()
		}
	})
}
