package e2e

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// arrivals notes which messages came and how long after they were published.
type arrivals struct {
	mu         sync.Mutex
	latency    map[string]time.Duration
	duplicates int
}

func (a *arrivals) HandleMessage(m *nsq.Message) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, again := a.latency[string(m.Body)]; again {
		a.duplicates++
	}
	a.latency[string(m.Body)] = time.Since(time.Unix(0, m.Timestamp))
	return nil
}

func (a *arrivals) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.latency)
}

// sorted returns how long the messages took, the quickest first.
func (a *arrivals) sorted() (all []time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, d := range a.latency {
		all = append(all, d)
	}
	slices.Sort(all)
	return all
}

// consumeDefault consumes as go-nsq does by default: one message at a time for all its connections.
func consumeDefault(t *testing.T, topic, channel string, connect func(*nsq.Consumer) error) *arrivals {
	t.Helper()
	a := &arrivals{latency: map[string]time.Duration{}}
	cfg := clientConfig()
	cfg.MsgTimeout = time.Minute // with the short one of relayMesh, a slow consumer would get duplicates
	cfg.Logger = nil
	c, err := nsq.NewConsumer(topic, channel, cfg)
	if err != nil {
		t.Fatal(err)
	}
	c.AddHandler(a)
	if err := connect(c); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Stop()
		<-c.StopChan
	})
	return a
}

func TestConsumerGetsMessagesOfAllNodes(t *testing.T) {
	nodes := startMesh(t, 3)
	for name, connect := range map[string]func(*nsq.Consumer) error{
		"one-address": func(c *nsq.Consumer) error { return c.ConnectToNSQD(nodes[0].addr.TCP) },
		"lookup":      func(c *nsq.Consumer) error { return c.ConnectToNSQLookupd(nodes[0].addr.LookupHTTP) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, n := range nodes {
				post(t, n.nsqd("/pub?topic="+name), "first of "+n.addr.TCP)
			}
			nodes[0].awaitProducers(name, nodes...) // the consumer asks only once a minute
			a := consumeDefault(t, name, "c", connect)
			testkit.Wait(t, "the first messages of all nodes", func() bool { return a.count() == 3 })
			const n = 60
			for i := range n {
				post(t, nodes[i%3].nsqd("/pub?topic="+name), fmt.Sprint(i))
				time.Sleep(10 * time.Millisecond)
			}
			testkit.Wait(t, "all messages", func() bool { return a.count() == n+3 })
			all := a.sorted()
			t.Logf("median %v, 90 of 100 %v, slowest %v", all[n/2], all[n*9/10], all[n+2])
			if a.duplicates > 0 {
				t.Errorf("got %d duplicates, want none", a.duplicates)
			}
		})
	}
}

// relayMesh starts two nodes. Tests publish on the owner and consume from the other.
func relayMesh(t *testing.T) (owner, other *process) {
	t.Helper()
	quick := "--msg-timeout=2s"
	other = startNode(t, t.TempDir(), quick)
	owner = newNode(t, t.TempDir(), append(fixedPorts(t), quick, "--gossip-seed="+other.addr.Gossip)...)
	owner.start()
	waitForNodes(t, 2, owner, other)
	return owner, other
}

func postAll(t *testing.T, node *process, topic, prefix string, n int) {
	t.Helper()
	var bodies []string
	for i := range n {
		bodies = append(bodies, fmt.Sprint(prefix, i))
	}
	post(t, node.nsqd("/mpub?topic="+topic), strings.Join(bodies, "\n"))
}

func TestRelayedMessagesSurviveKillOfRelay(t *testing.T) {
	long(t)
	owner, other := relayMesh(t)
	post(t, owner.nsqd("/topic/create?topic=t"), "")
	post(t, owner.nsqd("/channel/create?topic=t&channel=c"), "")
	held := make(chan struct{})
	defer close(held)
	c := newConsumer(t, "t", "c", 5, func(*nsq.Message) error { <-held; return nil })
	if err := c.ConnectToNSQD(other.addr.TCP); err != nil {
		t.Fatal(err)
	}
	postAll(t, owner, "t", "", 20)
	testkit.Wait(t, "messages on the other node", func() bool { return owner.topic("t").Channels[0].InFlight == 5 })
	other.Kill()
	a := consumeDefault(t, "t", "c", func(c *nsq.Consumer) error { return c.ConnectToNSQD(owner.addr.TCP) })
	testkit.Wait(t, "all messages", func() bool { return a.count() == 20 })
	if a.duplicates > 0 {
		t.Errorf("got %d duplicates, want none", a.duplicates)
	}
}

func TestRelaysResumeAfterOwnerRestarts(t *testing.T) {
	long(t)
	owner, other := relayMesh(t)
	a := consumeDefault(t, "t", "c", func(c *nsq.Consumer) error { return c.ConnectToNSQD(other.addr.TCP) })
	for round := range 3 {
		postAll(t, owner, "t", fmt.Sprint(round, "-"), 50)
		testkit.Wait(t, "all messages", func() bool { return a.count() == 50*(round+1) })
		if round == 0 {
			owner.Kill()
		} else {
			owner.stop()
		}
		owner.start()
	}
}

// cable forwards connections to an address, until it is cut.
type cable struct {
	mu    sync.Mutex
	conns []net.Conn
	isCut bool
}

func newCable(t *testing.T, to string) (c *cable, address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c = &cable{}
	t.Cleanup(func() {
		l.Close()
		c.cut(true)
	})
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			c.forward(near, to)
		}
	}()
	return c, l.Addr().String()
}

func (c *cable) forward(near net.Conn, to string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isCut {
		near.Close()
		return
	}
	far, err := net.Dial("tcp", to)
	if err != nil {
		near.Close()
		return
	}
	c.conns = append(c.conns, near, far)
	for from, to := range map[net.Conn]net.Conn{near: far, far: near} {
		go func() {
			_, _ = io.Copy(to, from)
			to.Close()
		}()
	}
}

func (c *cable) cut(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		conn.Close()
	}
	c.conns, c.isCut = nil, on
}

// The message timeout outlasts the test, so only a FIN can remove a message from the owner.
func TestRelayedFINsSurviveCutLink(t *testing.T) {
	long(t)
	const window, all = 5, 20
	behind := fmt.Sprint("127.0.0.1:", freePort(t))
	link, address := newCable(t, behind)
	other := startNode(t, t.TempDir(), "--msg-timeout=10m")
	owner := startNode(t, t.TempDir(), "--cluster-address="+behind, "--cluster-advertise="+address, "--gossip-seed="+other.addr.Gossip)
	waitForNodes(t, 2, owner, other)
	a, held := &arrivals{latency: map[string]time.Duration{}}, make(chan struct{})
	release := sync.OnceFunc(func() { close(held) })
	defer release()
	c := newConsumer(t, "t", "c", window, func(m *nsq.Message) error { <-held; return a.HandleMessage(m) })
	if err := c.ConnectToNSQD(other.addr.TCP); err != nil {
		t.Fatal(err)
	}
	post(t, owner.nsqd("/topic/create?topic=t"), "")
	post(t, owner.nsqd("/channel/create?topic=t&channel=c"), "")
	postAll(t, owner, "t", "", all)
	awaitWindow := func(counter string) {
		testkit.Wait(t, "the consumer's "+counter, func() bool {
			return strings.Contains(get(t, other.nsqd("/stats?format=json")), fmt.Sprintf("%q:%d,", counter, window))
		})
	}
	awaitWindow("in_flight_count")

	link.cut(true)
	release()
	awaitWindow("finish_count")
	if c := owner.topic("t").Channels[0]; c.InFlight != window || c.Depth != all-window {
		t.Errorf("the link is cut, and the owner has %d in flight and %d waiting", c.InFlight, c.Depth)
	}

	link.cut(false)
	testkit.Wait(t, "the owner to have nothing", func() bool {
		c := owner.topic("t").Channels[0]
		return c.Depth+c.InFlight == 0
	})
	if a.count() != all || a.duplicates > 0 {
		t.Errorf("got %d of %d messages and %d duplicates, want all once", a.count(), all, a.duplicates)
	}
}

func TestRelayedMessageTimesOutOnce(t *testing.T) {
	long(t)
	owner, other := relayMesh(t)
	attempts := make(chan *nsq.Message, 10)
	c := newConsumer(t, "t", "c", 5, func(m *nsq.Message) error {
		if m.Attempts == 1 {
			m.DisableAutoResponse()
		}
		attempts <- m
		return nil
	})
	if err := c.ConnectToNSQD(other.addr.TCP); err != nil {
		t.Fatal(err)
	}
	postAll(t, owner, "t", "", 1)
	for want := range uint16(2) {
		select {
		case got := <-attempts:
			if got.Attempts != want+1 {
				t.Errorf("got attempt %d, want %d", got.Attempts, want+1)
			}
			if want == 0 {
				defer got.Finish() // or the consumer would wait for it
			}
		case <-time.After(patience):
			t.Fatal("the message does not come")
		}
	}
	testkit.Wait(t, "the owner to have nothing", func() bool {
		c := owner.topic("t").Channels[0]
		return c.Depth+c.InFlight+c.Deferred == 0
	})
}

// TestRelaysDeliverOnceUnderLoad has three channels, each with a default consumer that takes one message at a time.
func TestRelaysDeliverOnceUnderLoad(t *testing.T) {
	long(t)
	nodes := startMesh(t, 3)
	channels := []string{"c1", "c2", "c3"}
	for _, n := range nodes {
		for _, c := range channels {
			post(t, n.nsqd("/topic/create?topic=t"), "")
			post(t, n.nsqd("/channel/create?topic=t&channel="+c), "")
		}
	}
	var all []*arrivals
	for i, c := range channels {
		nodes[i].awaitProducers("t", nodes...) // the consumer asks only once a minute
		all = append(all, consumeDefault(t, "t", c, func(c *nsq.Consumer) error { return c.ConnectToNSQLookupd(nodes[i].addr.LookupHTTP) }))
	}
	const each = 300
	var publishing sync.WaitGroup
	for i, n := range nodes {
		publishing.Go(func() {
			for batch := range each / 20 {
				postAll(t, n, "t", fmt.Sprint(i, "-", batch, "-"), 20)
			}
		})
	}
	publishing.Wait()
	for i, a := range all {
		testkit.Wait(t, "all messages of "+channels[i], func() bool { return a.count() == 3*each })
		if a.duplicates > 0 {
			t.Errorf("got %d duplicates on %s, want none", a.duplicates, channels[i])
		}
	}
}

// The publisher stays connected to the node that is drained.
func TestDrainDoesNotInterruptPublisher(t *testing.T) {
	long(t)
	nodes := startMesh(t, 3)
	source := nodes[2]
	post(t, source.nsqd("/topic/create?topic=t"), "")
	post(t, source.nsqd("/channel/create?topic=t&channel=c"), "")
	a := consumeDefault(t, "t", "c", func(c *nsq.Consumer) error { return c.ConnectToNSQD(nodes[0].addr.TCP) })
	p := newProducer(t, source.addr.TCP)
	sent, drained := 0, make(chan struct{})
	time.AfterFunc(100*time.Millisecond, func() {
		defer close(drained)
		if status, out, errOut := runTool(t, nodes[0], "", "node", "drain", "--stay", source.addr.TCP); status != exitOK {
			t.Errorf("drain: %s %s", out, errOut)
		}
	})
	for after := 0; after < 50; sent++ {
		if err := p.Publish("t", []byte(fmt.Sprint(sent))); err != nil {
			t.Fatalf("publish %d: %v", sent, err)
		}
		select {
		case <-drained:
			after++
		default:
			time.Sleep(time.Millisecond)
		}
	}
	testkit.Wait(t, "all messages", func() bool { return a.count() == sent })
}
