package follow

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// quiet discards go-nsq's log lines.
func follower(t testing.TB, m Mesh, handle nsq.HandlerFunc, set ...func(*Consumer)) *Consumer {
	t.Helper()
	config := nsq.NewConfig()
	config.MaxInFlight, config.DialTimeout = 10, time.Minute // for a busy machine
	config.Logger = nil
	c, err := NewConsumer("t", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	c.AddHandler(handle)
	for _, f := range set {
		f(c)
	}
	if err := c.Follow(m); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Stop()
		select {
		case <-c.StopChan:
		case <-time.After(time.Minute):
			t.Error("the consumer does not stop")
		}
	})
	return c
}

func ignore(*nsq.Message) error { return nil }

func TestAConsumerFollowsTheMesh(t *testing.T) {
	d := startDirectory(t)
	a, b := startNsqd(t, "127.0.0.1:0"), startNsqd(t, "127.0.0.1:0")
	c := follower(t, mesh(d), ignore)
	connected := func(f *fakeNsqd, n int) {
		t.Helper()
		testkit.Wait(t, "the right number of subscriptions", func() bool { return f.subscribed() == n })
	}

	remove := d.add(a, "", "", "t")
	connected(a, 1)
	d.add(b, "", "", "other", "t")
	connected(b, 1)
	remove()
	connected(a, 0)
	d.add(a, "", "", "t")
	connected(a, 1)
	d.deleteTopics()
	connected(a, 0)
	connected(b, 0)
	testkit.Wait(t, "go-nsq to know of no connection", func() bool { return c.Stats().Connections == 0 })
}

func TestBrieflyUnlistedNodeStaysConnected(t *testing.T) {
	d := startDirectory(t)
	f := startNsqd(t, "127.0.0.1:0")
	remove := d.add(f, "", "", "t")
	c := follower(t, mesh(d), ignore, func(c *Consumer) { c.grace = time.Hour })
	testkit.Wait(t, "a connection", func() bool { return f.subscribed() == 1 })
	missed := func(want bool) {
		t.Helper()
		testkit.Wait(t, "the consumer to know", func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return (c.links[f.address()].removeTimer != nil) == want
		})
	}
	for range 2 {
		remove() // it may be the lookup that is wrong
		missed(true)
		remove = d.add(f, "", "", "t")
		missed(false)
	}
	f.set(func() {
		if f.total != 1 || f.subs != 1 {
			t.Errorf("%d connections, %d of them now", f.total, f.subs)
		}
	})
}

// Each of several stock nsqlookupds may know some nodes only.
func TestNodesUnknownToOneStockLookupdStayConnected(t *testing.T) {
	var all []*fakeNsqd
	m := Mesh{Log: slog.New(slog.DiscardHandler)}
	for range 2 {
		f := startNsqd(t, "127.0.0.1:0")
		f.mu.Lock() // it answers only after both lookups have
		all = append(all, f)
		lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path != "/lookup" {
				http.NotFound(w, req)
				return
			}
			fmt.Fprintf(w, `{"producers":[{"broadcast_address":"127.0.0.1","tcp_port":%d}]}`, f.port())
		}))
		t.Cleanup(lookupd.Close)
		m.Lookups = append(m.Lookups, lookupd.URL)
	}
	c := follower(t, m, ignore, func(c *Consumer) { c.grace = time.Hour })
	testkit.Wait(t, "both reports", func() bool { return countLinks(c, func(*link) bool { return true }) == 2 })
	for _, f := range all {
		f.mu.Unlock()
	}
	testkit.Wait(t, "connections to both nodes", func() bool {
		return countLinks(c, func(l *link) bool { return l.connected.Load() }) == 2
	})
	countLinks(c, func(l *link) bool { return l.removeTimer != nil && l.removeTimer.Reset(0) })
	testkit.Wait(t, "the end of the grace", func() bool { return countLinks(c, func(l *link) bool { return l.removeTimer != nil }) == 0 })
	if n := countLinks(c, func(*link) bool { return true }); n != 2 {
		t.Errorf("got %d links, want 2", n)
	}
}

func countLinks(c *Consumer, match func(*link) bool) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.links {
		if match(l) {
			n++
		}
	}
	return n
}

func TestConsumerReconnects(t *testing.T) {
	d := startDirectory(t)
	f := startNsqd(t, "127.0.0.1:0")
	d.add(f, "", "", "t")
	follower(t, mesh(d), ignore)
	accepted := 0
	for _, end := range []func(){f.cut, f.cut, f.stop} { // the time without a connection may be too short to see
		testkit.Wait(t, "a new connection", func() (is bool) {
			f.set(func() {
				if is = f.total > accepted && f.subs == 1 && len(f.conns) == 1; is {
					accepted = f.total
				}
			})
			return is
		})
		end()
	}
	testkit.Wait(t, "its end", func() bool { return f.subscribed() == 0 })
	again := startNsqd(t, f.address())
	t.Logf("a restarted nsqd: connected after %v", testkit.Wait(t, "a connection", func() bool { return again.subscribed() == 1 }))
}

// SUB would create a deleted topic again.
func TestAnUnlistedNodeIsNotDialledAgain(t *testing.T) {
	d := startDirectory(t)
	f := startNsqd(t, "127.0.0.1:0")
	remove := d.add(f, "", "", "t")
	c := follower(t, mesh(d), ignore, func(c *Consumer) { c.grace = time.Hour })
	testkit.Wait(t, "a connection", func() bool { return f.subscribed() == 1 })
	remove()
	f.cut()
	testkit.Wait(t, "the end of the link", func() bool { return countLinks(c, func(*link) bool { return true }) == 0 })
}

func TestMessagesAreHandled(t *testing.T) {
	d := startDirectory(t)
	f := startNsqd(t, "127.0.0.1:0")
	f.queue = []string{"one", "two"}
	d.add(f, "", "", "t")
	got := make(chan string, 2)
	follower(t, mesh(d), func(m *nsq.Message) error {
		got <- string(m.Body)
		return nil
	})
	for _, want := range []string{"one", "two"} {
		select {
		case body := <-got:
			if body != want {
				t.Errorf("got %s, want %s", body, want)
			}
		case <-time.After(time.Minute):
			t.Fatal("no message arrived")
		}
	}
}

func TestNewConnectionsGetTheirShareAtOnce(t *testing.T) {
	d := startDirectory(t)
	c := follower(t, mesh(d), ignore)
	var all []*fakeNsqd
	var times []time.Duration
	share := func(want string) {
		t.Helper()
		times = append(times, testkit.Wait(t, "the shares "+want, func() bool {
			var ready []string
			for _, f := range all {
				f.set(func() { ready = append(ready, f.ready) })
			}
			slices.Sort(ready)
			return strings.Join(ready, " ") == want
		}))
	}
	for _, want := range []string{"10", "5 5", "3 3 4", "2 2 3 3", "2 2 2 2 2"} {
		f := startNsqd(t, "127.0.0.1:0")
		d.add(f, "", "", "t")
		all = append(all, f)
		share(want)
	}
	c.ChangeMaxInFlight(0)
	share("0 0 0 0 0")
	f := startNsqd(t, "127.0.0.1:0")
	d.add(f, "", "", "t")
	testkit.Wait(t, "a connection", func() bool { return f.subscribed() == 1 })
	c.ChangeMaxInFlight(12)
	all = append(all, f)
	share("2 2 2 2 2 2")
	slices.Sort(times)
	if median := times[len(times)/2]; median > 4*time.Second { // go-nsq would take five
		t.Errorf("all connections had their share of max-in-flight only after %v", times)
	}
}

func TestConsumerFailsOverToAnotherLookup(t *testing.T) {
	one, two := startDirectory(t), startDirectory(t)
	a, b := startNsqd(t, "127.0.0.1:0"), startNsqd(t, "127.0.0.1:0")
	for _, d := range []*directory{one, two} {
		d.add(a, "", "", "t")
	}
	follower(t, mesh(one, two), ignore)
	testkit.Wait(t, "a connection", func() bool { return a.subscribed() == 1 })
	one.stop()
	two.add(b, "", "", "t")
	t.Logf("connected after %v", testkit.Wait(t, "a connection", func() bool { return b.subscribed() == 1 }))
	a.set(func() {
		if a.total != 1 {
			t.Errorf("connected %d times to a node that stayed up", a.total)
		}
	})
}

func TestConsumerRejectsInvalidUse(t *testing.T) {
	if _, err := NewConsumer("bad topic", "c", nsq.NewConfig()); err == nil {
		t.Error("a topic name with a space was accepted")
	}
	config := nsq.NewConfig()
	config.Logger = nil
	c, err := NewConsumer("t", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	c.AddHandler(nsq.HandlerFunc(ignore)) // without a handler go-nsq never stops
	if err := c.Follow(Mesh{}); !errors.Is(err, ErrLookup) {
		t.Errorf("without lookups: %v", err)
	}
	m := mesh(startDirectory(t))
	if err := c.Follow(m); err != nil {
		t.Error(err)
	}
	if err := c.Follow(m); !errors.Is(err, ErrFollowing) {
		t.Errorf("twice: %v", err)
	}
	c.Stop()
	<-c.StopChan
	if err := c.Follow(m); !errors.Is(err, nsq.ErrStopped) {
		t.Errorf("after Stop: %v", err)
	}
}

func TestStoppingNodeStaysConnectedAlthoughTheNextLookupLacksIt(t *testing.T) {
	d, f := startDirectory(t), startNsqd(t, "127.0.0.1:0")
	remove := d.add(f, "", "", "t")
	c := follower(t, mesh(d), ignore, func(c *Consumer) { c.grace = time.Hour })
	testkit.Wait(t, "the connection", func() bool { return countLinks(c, func(l *link) bool { return l.connected.Load() }) == 1 })
	d.change(func() { d.stopping = true })
	testkit.Wait(t, "the report of the stop", func() bool {
		return c.watcher.Refresh(t.Context()) && countLinks(c, (*link).awaitsStop) == 1
	})
	remove()
	d.change(func() { d.stopping = false })

	c.mu.Lock()
	l := c.links[f.address()]
	c.mu.Unlock()
	c.removeUnlessListed(t.Context(), f.address(), l) // as when the connection to any other node is lost
	if countLinks(c, func(l *link) bool { return l.removeTimer == nil }) != 1 {
		t.Error("the consumer gives the connection up")
	}
	f.stop()
	testkit.Wait(t, "the end of the link", func() bool { return countLinks(c, func(*link) bool { return true }) == 0 })
}
