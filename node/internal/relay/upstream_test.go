package relay

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestQuietStreamThatWasDroppedIsReplaced(t *testing.T) {
	for phase := time.Duration(0); phase < pingPeriod; phase += 300 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t, "a", "b")
			defer m.end()
			m.topic("b", "t")
			c := m.consume("a", 1)
			c.take()
			time.Sleep(time.Minute + phase)
			m.muteStreams()
			m.publish("b", "x")
			time.Sleep(13 * time.Second) // take waits two more
			if got := c.take(); len(got) != 1 {
				t.Errorf("no message came within 15 s of a drop at %v", phase)
			}
		})
	}
}

func TestLateHelloOfAnEarlierStreamStopsNoChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.topic("b", "t")
		c := m.consume("a", 1)
		c.take()
		r := m.nodes["a"].relay
		r.mu.Lock()
		id := r.upstreams["b"].id
		r.mu.Unlock()
		conn, err := m.dial("a", "b")
		if err != nil {
			t.Fatal(err)
		}
		earlier := newStream(conn, 0)
		earlier.add(frameHello, appendNumber(id)) // from before the channel subscribed
		earlier.flush()
		earlier.close()
		time.Sleep(maxRetry)
		m.publish("b", "job")
		if got := c.take(); len(got) != 1 {
			t.Errorf("got %q, want the job", bodies(got))
		}
	})
}

func TestIdleStreamStaysAndHasOnePingForAllChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		m.topic("b", "t")
		for i := range 20 {
			m.channel("a", "t", fmt.Sprint(i)).Subscribe(&consumer{wake: make(chan struct{}, 1)}, queue.Terms{})
		}
		time.Sleep(10*pingPeriod + pingPeriod/2)
		m.mu.Lock()
		defer m.mu.Unlock()
		if streams := len(m.conns) / 2; streams != 1 || m.pings != 10 {
			t.Errorf("got %d streams and %d pings, want 1 and 10", streams, m.pings)
		}
	})
}
