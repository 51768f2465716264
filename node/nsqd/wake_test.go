package nsqd

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// delivering reports whether the only connection has its second goroutine.
func (h *harness) delivering() bool {
	synctest.Wait()
	for _, c := range h.server.tcp.Sessions() {
		c.consumer.mu.Lock()
		defer c.consumer.mu.Unlock()
		return c.consumer.running
	}
	return false
}

func TestSecondGoroutineEndsWithItsDelivery(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		c.Send("SUB t c\nRDY 1\n")
		c.expect("response OK")
		topic := h.broker.FindTopic("t")
		for round := range 3 {
			if h.delivering() {
				t.Fatalf("round %d: runs without anything to deliver", round)
			}
			if err := topic.Put([]message.Message{{Body: "x"}}); err != nil {
				t.Fatal(err)
			}
			c.Send("FIN ", c.expectMessage().ID, "\n")
		}
	})
}

// TestNoWakeUpIsLost has many publishers and consumers that finish one message at a time, through the reader's and the second
// goroutine's deliveries, while the second goroutine comes and goes.
func TestNoWakeUpIsLost(t *testing.T) {
	const consumers, publishers, each = 8, 4, 3000
	h := newHarness(t, testOptions())
	l := h.listen("tcp", "127.0.0.1:0")
	var all sync.WaitGroup
	var mu sync.Mutex
	seen := map[string]bool{}
	done := make(chan struct{})
	for n := range consumers {
		c := h.dial(l)
		c.Send("SUB t c\nRDY ", fmt.Sprint(1+n%3), "\n")
		c.expect("response OK")
		all.Go(func() {
			for {
				kind, data, err := c.Frame()
				if err != nil || kind != frameMessage {
					return
				}
				m := testkit.ParseMessage(data)
				mu.Lock()
				seen[m.Body] = true
				if len(seen) == publishers*each {
					close(done)
				}
				mu.Unlock()
				c.Out.Write([]byte("FIN " + m.ID + "\n"))
			}
		})
	}
	for n := range publishers {
		c := h.dial(l)
		all.Go(func() {
			for i := range each {
				c.Send("PUB t\n", sized(fmt.Sprint(n, "-", i)))
				if i%10 == 0 {
					time.Sleep(time.Millisecond)
				}
			}
			for range each {
				c.expect("response OK")
			}
		})
	}
	select {
	case <-done:
	case <-time.After(30 * time.Second):
		mu.Lock()
		t.Errorf("%d of %d messages came", len(seen), publishers*each)
		mu.Unlock()
	}
	h.close()
	all.Wait()
}
