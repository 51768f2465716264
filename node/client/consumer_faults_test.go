package client

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/client/watch"
)

var seeds = flag.Int("seeds", 100, "run the tests that draw faults for this `number` of seeds")

// eachSeed runs a test on virtual time, once for each seed.
func eachSeed(t *testing.T, test func(*testing.T, *rand.Rand)) {
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, rand.New(rand.NewPCG(uint64(seed), 0))) })
		})
	}
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// within reports whether done comes true in less than d of virtual time.
func within(d time.Duration, done func() bool) bool {
	begin := time.Now()
	holds := testkit.Poll(d, 250*time.Millisecond, func() bool {
		synctest.Wait()
		return done()
	})
	return holds && time.Since(begin) < d
}

// tally counts the calls of handlers.
type tally struct {
	mu     sync.Mutex
	counts map[string]int // by body and by node address
}

func (x *tally) add(m *nsq.Message) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.counts == nil {
		x.counts = map[string]int{}
	}
	x.counts[string(m.Body)]++
	x.counts[m.NSQDAddress]++
}

func (x *tally) of(key string) int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.counts[key]
}

func (c *Consumer) countAllWaiting() (sum int) {
	for _, n := range c.handlers.countWaiting() {
		sum += n
	}
	return sum
}

func (n *fakeNode) countFinished() int { return read(n, func() int { return len(n.finished) }) }

func finishAll(*nsq.Message) error { return nil }

func maxInFlight(n int) func(*nsq.Config) { return func(c *nsq.Config) { c.MaxInFlight = n } }

// Nodes are idle, busy, slow, hung or gone, and change; handlers are quick or slow, fail, and get stuck.
func TestEveryNodeWithMessagesIsServed(t *testing.T) {
	eachSeed(t, func(t *testing.T, r *rand.Rand) {
		m := startFakeMesh(t, 1+r.IntN(5))
		m.stock = r.IntN(2) == 0
		most, handlers := oneOf(r, 1, 2, 3, 10, 200), oneOf(r, 1, 1, 4)
		work, failEvery := oneOf(r, 200*time.Millisecond, 1200*time.Millisecond, 25*time.Second, 100*time.Second), oneOf[int64](r, 1, 2, 20, 1<<62)
		var seen tally
		var calls atomic.Int64
		var stuck atomic.Bool
		c := m.consumer(t, func(m *nsq.Message) error {
			seen.add(m)
			for time.Sleep(work); stuck.Load(); {
				time.Sleep(10 * time.Second)
			}
			if calls.Add(1)%failEvery == 0 {
				return errors.New("try again")
			}
			return nil
		}, handlers, func(c *nsq.Config) {
			c.MaxInFlight, c.MaxAttempts, c.MaxBackoffDuration = most, oneOf[uint16](r, 0, 5), oneOf(r, 0, 8*time.Second, 2*time.Minute)
		})
		if err := c.ConnectToNSQLookupd("lookup:4161"); err != nil {
			t.Fatal(err)
		}
		story := fmt.Sprintf("MaxInFlight %d, %d handlers that take %v and fail every %d; ", most, handlers, work, failEvery)

		// Each node may have a turn and a pause first, and its part of MaxInFlight may wait for the handlers.
		round := c.config.LowRdyTimeout + c.config.RDYRedistributeInterval + c.config.MaxBackoffDuration + 2*work
		limit := maxReconnect + time.Duration(len(m.nodes))*round + time.Duration(min(most, len(m.nodes)*firstWindow))*work
		for range 4 {
			due := map[*fakeNode]int{}
			for _, n := range m.nodes {
				h, busy := oneOf(r, up, up, up, slow, hung, gone), r.IntN(3) > 0
				n.set(h)
				n.do(func() { n.endless = busy })
				if story += fmt.Sprintf("%s %s busy=%v, ", n.name, h, busy); busy && (h == up || h == slow) {
					due[n] = 0
				}
			}
			if stuck.Store(r.IntN(4) == 0); stuck.Load() {
				story += "stuck; "
			}
			for range r.IntN(40) {
				time.Sleep(10 * time.Second)
				if n := c.countAllWaiting(); n > most*(1+len(m.nodes)) { // a late node may act on a RDY that has been taken back
					t.Fatalf("%s%d messages wait for handlers", story, n)
				}
			}
			stuck.Store(false)
			for n := range due {
				due[n] = seen.of(n.address())
			}
			within(limit, func() bool {
				for n, before := range due {
					if seen.of(n.address()) > before {
						delete(due, n)
					}
				}
				return len(due) == 0
			})
			for n := range due {
				t.Fatalf("%snode %s was not served for %v", story, n.name, limit)
			}
		}
		c.Stop()
		<-c.StopChan
		for _, n := range m.nodes {
			for _, body := range read(n, func() []string { return slices.Clone(n.finished) }) {
				if seen.of(body) == 0 {
					t.Errorf("%s%s was finished, and no handler saw it", story, body)
				}
			}
		}
	})
}

func TestMessagesBehindAStuckHandlerAreNotDropped(t *testing.T) {
	for _, attempts := range []uint16{1, 2, 5} {
		for _, trouble := range []string{"none", "NoTouch", "connections break"} {
			synctest.Test(t, func(t *testing.T) {
				m := startFakeMesh(t, 1)
				n := m.nodes[0]
				n.fill(10)
				var seen tally
				release := make(chan struct{})
				c := m.consumer(t, func(m *nsq.Message) error { <-release; seen.add(m); return nil }, 1,
					func(c *nsq.Config) { c.MaxInFlight, c.MaxAttempts = 10, attempts })
				c.NoTouch = trouble == "NoTouch"
				c.ConnectToNSQD(n.address())
				for range 600 {
					if time.Sleep(time.Second); trouble == "connections break" {
						n.do(n.hangUpAll)
					}
					if waiting := c.countAllWaiting(); waiting > 10 {
						t.Errorf("%d attempts, trouble %s: %d messages wait", attempts, trouble, waiting)
						break
					}
				}
				close(release)
				if !within(time.Minute, func() bool { return n.countFinished() == 10 }) {
					t.Errorf("%d attempts, trouble %s: %d of 10 are finished", attempts, trouble, n.countFinished())
				}
				for i := range 10 {
					if got := seen.of(fmt.Sprint("a-", i+1)); got == 0 || (got > 1 && trouble == "none") {
						t.Errorf("%d attempts, trouble %s: message %d was handled %d times", attempts, trouble, i+1, got)
					}
				}
			})
		}
	}
}

func TestAStuckConsumerLeavesMessagesToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		n := m.nodes[0]
		n.fill(10)
		m.consume(t, func(*nsq.Message) error { time.Sleep(10 * time.Minute); return nil }, 1)
		synctest.Wait()
		m.consume(t, finishAll, 1)
		if !within(fakeMsgTimeout*4/3+time.Second, func() bool { return n.countFinished() == 8 }) {
			t.Errorf("the other consumer got %d, want all but one in the handler and one that waits", n.countFinished())
		}
	})
}

func TestIdleNodesDoNotSlowTheHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 10)
		m.nodes[5].fill(1000)
		m.consume(t, func(*nsq.Message) error { time.Sleep(2 * time.Second); return nil }, 20, maxInFlight(200))
		if !within(105*time.Second, func() bool { return m.nodes[5].countFinished() == 1000 }) {
			t.Errorf("%d of 1000 are finished, which take 20 handlers 100 s", m.nodes[5].countFinished())
		}
	})
}

func TestABackoffTriesTheNodeThatHasMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 3)
		m.nodes[2].fill(100)
		calls := 0
		m.consume(t, func(*nsq.Message) error {
			if time.Sleep(time.Millisecond); calls < 90 {
				if calls++; calls%10 == 0 {
					return errors.New("try again")
				}
			}
			return nil
		}, 1, func(c *nsq.Config) { c.MaxInFlight, c.BackoffMultiplier = 3, 10*time.Millisecond })
		if !within(time.Second, func() bool { return m.nodes[2].countFinished() == 100 }) {
			t.Errorf("%d of 100 are finished", m.nodes[2].countFinished())
		}
	})
}

func TestReadyIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 3)
		c := m.consumer(t, finishAll, 1, maxInFlight(10))
		expect := func(after time.Duration, want ...int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if got := []int{m.nodes[0].ready(), m.nodes[1].ready(), m.nodes[2].ready()}; !slices.Equal(got, want) {
				t.Errorf("got RDY %v, want %v", got, want)
			}
		}
		for i, want := range [][]int{{10, 0, 0}, {5, 5, 0}, {3, 3, 3}} {
			c.ConnectToNSQD(m.nodes[i].address())
			expect(0, want...)
		}
		c.ChangeMaxInFlight(0)
		expect(0, 0, 0, 0)
		c.ChangeMaxInFlight(1)
		expect(0, 1, 0, 0)
		expect(c.config.RDYRedistributeInterval, 0, 1, 0)
		expect(c.config.RDYRedistributeInterval, 0, 0, 1)
		c.DisconnectFromNSQD(m.nodes[2].address())
		expect(0, 1, 0, 0)
	})
}

func TestAHungNodeDelaysAStopByOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 2)
		c := m.consume(t, finishAll, 1)
		m.nodes[0].set(hung)
		begin := time.Now()
		c.Stop()
		if <-c.StopChan; time.Since(begin) > closeTimeout+readGrace {
			t.Errorf("took %v", time.Since(begin))
		}
	})
}

func TestAConsumerFollowsItsNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 2)
		for i, listed := range []string{"a", "ab", "b", ""} {
			for _, n := range m.nodes {
				n.do(func() { n.deleted = !strings.Contains(listed, n.name) })
			}
			if i == 0 { // only now, or the first report may list b, and a SUB creates the topic there
				m.consumer(t, finishAll, 1).Follow(Mesh{Lookups: []string{"lookup:4161"}})
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			for _, n := range m.nodes {
				if connected := read(n, func() bool { return len(n.conns) > 0 }); connected != strings.Contains(listed, n.name) {
					t.Errorf("with %q listed: connected to %s is %v", listed, n.name, connected)
				}
			}
		}
	})
}

func TestADeletedTopicIsNotCreatedAgain(t *testing.T) {
	for _, stock := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := startFakeMesh(t, 2)
			m.stock = stock
			c := m.consumer(t, finishAll, 1)
			c.ConnectToNSQLookupd("lookup:4161")
			time.Sleep(time.Second)
			deleted, restarted := m.nodes[0], m.nodes[1]
			deleted.do(func() { deleted.deleted = true; deleted.hangUpAll() })
			restarted.do(restarted.hangUpAll)
			if time.Sleep(time.Second); restarted.ready() == 0 {
				t.Errorf("stock %v: a node that is still listed was not dialled again", stock)
			}
			if time.Sleep(time.Hour); !read(deleted, func() bool { return deleted.deleted }) {
				t.Errorf("stock %v: the topic is back", stock)
			}
		})
	}
}

type filterFunc func([]string) []string

func (f filterFunc) Filter(found []string) []string { return f(found) }

func TestTheDiscoveryFilterIsAskedRegularly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 2)
		c := m.consumer(t, finishAll, 1)
		var allowed atomic.Int32
		c.SetBehaviorDelegate(filterFunc(func(found []string) []string { return found[:allowed.Load()] }))
		c.ConnectToNSQLookupd("lookup:4161")
		for _, n := range []int{2, 1} {
			allowed.Store(int32(n))
			if !within(c.config.LookupdPollInterval+unlistedGrace+time.Second, func() bool { return c.Stats().Connections == n }) {
				t.Errorf("got %d connections, want %d", c.Stats().Connections, n)
			}
		}
	})
}

func TestStoppingNodeStaysConnectedAlthoughTheNextLookupLacksIt(t *testing.T) {
	for stopping, want := range map[bool]int{false: 0, true: 1} {
		synctest.Test(t, func(t *testing.T) {
			m := startFakeMesh(t, 1)
			c := m.consumer(t, finishAll, 1)
			host, port, _ := net.SplitHostPort(m.nodes[0].address())
			listed := watch.Node{BroadcastAddress: host}
			listed.TCPPort, _ = strconv.Atoi(port)
			c.ConnectToNSQLookupd("lookup:4161")
			c.unfollow() // the reports below stand for those of two lookups
			c.onReport(&watch.Report{Stopping: stopping, Topics: []watch.Topic{{Topic: c.topic, Producers: []watch.Node{listed}}}})
			c.onReport(&watch.Report{Snapshot: true})
			if time.Sleep(2 * unlistedGrace); c.Stats().Connections != want {
				t.Errorf("stopping %t: got %d connections, want %d", stopping, c.Stats().Connections, want)
			}
		})
	}
}

// Each of several stock nsqlookupds may know only some nodes.
func TestAStockLookupEndsNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		m.stock = true
		c, n := m.consumer(t, finishAll, 1), m.nodes[0]
		c.ConnectToNSQLookupd("lookup:4161")
		synctest.Wait()
		n.do(func() { n.deleted = true })
		if time.Sleep(time.Hour); c.Stats().Connections != 1 {
			t.Error("the connection has ended")
		}
	})
}

func TestDisconnectAfterAFailedConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		m.nodes[0].set(gone)
		c, address := m.consumer(t, finishAll, 1), m.nodes[0].address()
		got := []error{c.ConnectToNSQD(address), c.DisconnectFromNSQD(address), c.DisconnectFromNSQD(address)}
		if got[0] == nil || got[1] != nil || got[2] != nsq.ErrNotConnected {
			t.Errorf("got %v, want an error, nil and ErrNotConnected, as from go-nsq", got)
		}
	})
}

func TestLogLinesNameTopicAndChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := startFakeMesh(t, 1)
		m.nodes[0].fill(1)
		c := m.consumer(t, func(*nsq.Message) error { return errors.New("bad") }, 1)
		var out strings.Builder
		c.SetLogger(log.New(&out, "", 0), nsq.LogLevelDebug)
		c.ConnectToNSQLookupd("lookup:4161")
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if text := out.String(); !strings.Contains(text, "max attempts") || strings.Count(text, " topic=t channel=c ") != strings.Count(text, "\n") {
			t.Error(text)
		}
	})
}
