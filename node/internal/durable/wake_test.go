package durable

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A publisher reads the route before it waits for the disk, and a channel that is created meanwhile gets its batch all the same.
func TestAChannelCreatedDuringAPublishDeliversIt(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{Durability: policy.Synced})
	for i := range 40 {
		tp := topicOf(t, b, fmt.Sprint("orders", i))
		var publishing sync.WaitGroup
		publishing.Go(func() {
			for range i % 8 {
				runtime.Gosched()
			}
			if err := tp.Put([]message.Message{{Body: "first"}}); err != nil {
				t.Error(err)
			}
		})
		c, err := tp.Channel("billing")
		must(t, err)
		s := subscribe(t, c, 1)
		publishing.Wait()
		testkit.Wait(t, "the channel to load the message by itself", func() bool { return b.stats(c).BackendDepth == 0 })
		takeBodies(t, s, 1)
	}
}
