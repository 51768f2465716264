package relay

import (
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// work runs a consumer that takes a millisecond for each message, calls handle and finishes it. It returns the count of those messages.
func (m *mesh) work(node string, terms queue.Terms, handle func(body string)) *atomic.Int64 {
	c := &consumer{wake: make(chan struct{}, 1)}
	s, err := m.channel(node, "t", "c").Subscribe(c, terms)
	if err != nil {
		m.t.Fatal(err)
	}
	s.SetReady(20)
	count, done := new(atomic.Int64), m.nodes[node].done
	go func() {
		for {
			batch := s.Take(make([]message.Message, 0, 1))
			for _, one := range batch {
				time.Sleep(time.Millisecond)
				handle(strings.Clone(one.Body))
				count.Add(1)
				s.Finish([]message.ID{one.ID}, func(int, error) {})
				c.Wake()
			}
			select {
			case <-c.wake:
			case <-done:
				return
			}
		}
	}()
	return count
}

func differentBodies(n int) (all []string) {
	for i := range n {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

func TestForwarderIsNotRelayedItsOwnCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "edge", "centre")
		defer m.end()
		m.channel("centre", "t", "c")
		copied := m.work("edge", queue.Terms{NoRelay: true}, func(body string) { m.publish("centre", body) })
		m.publish("edge", differentBodies(10)...)
		time.Sleep(time.Minute)
		if copied.Load() != 10 {
			t.Errorf("copied %d messages, want 10", copied.Load())
		}
	})
}

func TestWorkerThatPublishesFailedJobsAgainIsNotSlowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		var healthy atomic.Bool
		var done atomic.Int64
		tries := m.work("a", queue.Terms{}, func(body string) {
			if healthy.Load() {
				done.Add(1)
			} else {
				m.publish("b", body)
			}
		})
		m.publish("b", differentBodies(80)...)
		time.Sleep(2 * time.Second)
		if tries.Load() < 1000 {
			t.Errorf("the worker got %d deliveries, and had time for 2000", tries.Load())
		}
		healthy.Store(true)
		time.Sleep(time.Second)
		if done.Load() != 80 {
			t.Errorf("%d of 80 jobs are done", done.Load())
		}
	})
}
