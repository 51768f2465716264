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

func TestForwarderDoesNotCopyItsOwnCopiesWithoutEnd(t *testing.T) {
	for name, c := range map[string]struct {
		terms           queue.Terms
		messages, extra int
	}{
		"a known one":           {queue.Terms{NoRelay: true}, 10, 0},
		"an unknown one":        {queue.Terms{}, 10, 50},
		"with a backlog":        {queue.Terms{}, 500, 50},
		"with a single message": {queue.Terms{}, 1, 2*loneEchoes + 50},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMesh(t, "edge", "centre")
				defer m.end()
				m.channel("centre", "t", "c")
				copied := m.work("edge", c.terms, func(body string) { m.publish("centre", body) })
				m.publish("edge", differentBodies(c.messages)...)
				time.Sleep(time.Minute)
				if extra := int(copied.Load()) - c.messages; extra < 0 || extra > c.extra {
					t.Errorf("got %d copies too many, want 0 to %d", extra, c.extra)
				}
			})
		})
	}
}

func TestWorkerThatPublishesFailedJobsAgainGetsAllOfThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t, "a", "b")
		defer m.end()
		var healthy atomic.Bool
		var done atomic.Int64
		m.work("a", queue.Terms{}, func(body string) {
			if healthy.Load() {
				done.Add(1)
			} else {
				m.publish("b", body)
			}
		})
		m.publish("b", differentBodies(80)...)
		time.Sleep(10 * time.Second)
		healthy.Store(true)
		time.Sleep(10 * time.Second)
		if done.Load() != 80 {
			t.Errorf("%d of 80 jobs are done", done.Load())
		}
	})
}

func TestBodiesThatRepeatByThemselvesAreRelayed(t *testing.T) {
	for _, kinds := range []int{1, 2, 3, 5} {
		synctest.Test(t, func(t *testing.T) {
			m := newMesh(t, "a", "b")
			defer m.end()
			got := m.work("a", queue.Terms{}, func(string) {})
			for i := range 2000 {
				m.publish("b", strconv.Itoa(i%kinds))
				time.Sleep(time.Millisecond)
			}
			time.Sleep(500 * time.Millisecond)
			if got.Load() != 2000 {
				t.Errorf("%d different bodies: got %d of 2000 messages", kinds, got.Load())
			}
		})
	}
}
