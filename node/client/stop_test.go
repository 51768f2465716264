package client

import (
	"log"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

const bothSettings = "max-attempts retry-delay"

// countRequeues returns the number of REQs that had these arguments.
func (n *fakeNode) countRequeues(arguments string) int {
	synctest.Wait()
	all := read(n, func() []string { return slices.Clone(n.requeues) })
	return len(all) - len(without(all, arguments))
}

func TestStopStartsNoJobThatItWillBreakOff(t *testing.T) {
	for name, x := range map[string]struct {
		job, stopAfter time.Duration
		policy         string
		maxAttempts    uint16

		began, finished, returned int
	}{
		"quick":                 {time.Second, time.Millisecond, "", 5, 6, 6, 0},
		"time for some":         {6 * time.Second, time.Second, "", 5, 4, 4, 2},
		"slow":                  {20 * time.Second, 3 * time.Second, "", 5, 2, 2, 4},
		"slow, and nearly done": {40 * time.Second, 40*time.Second - 1, "", 5, 2, 2, 4},
		"stuck":                 {10 * time.Minute, time.Second, "", 5, 2, 0, 4},
		"last attempt":          {9 * time.Second, time.Second, bothSettings, 1, 2, 2, 4},
		"last attempt on stock": {9 * time.Second, time.Second, "", 1, 6, 6, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := startFakeMesh(t, 1)
			n := m.nodes[0]
			n.policy = x.policy
			n.fill(6)
			var began atomic.Int32
			c := m.consume(t, func(*nsq.Message) error { began.Add(1); time.Sleep(x.job); return nil }, 2,
				func(c *nsq.Config) { c.MaxAttempts = x.maxAttempts })
			var out strings.Builder
			c.SetLogger(log.New(&out, "", 0), nsq.LogLevelError)
			time.Sleep(x.stopAfter)
			c.Stop()
			<-c.StopChan
			returned, abandoned := n.countRequeues("0 unhandled"), strings.Count(out.String(), "abandoned")
			got := []int{int(began.Load()), n.countFinished(), returned, abandoned}
			if want := []int{x.began, x.finished, x.returned, x.began - x.finished}; !slices.Equal(got, want) {
				t.Errorf("%s: got %v begun, finished, returned and abandoned, want %v", name, got, want)
			}
		})
	}
}
