package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These tests drain and stop real processes. Every acknowledged message must be delivered at least once.

// drainAnswer is the JSON of /drain and nsqmesh node drain.
type drainAnswer struct {
	State                      string
	Waiting, Deferred, Dropped int
	Moved                      int
	To                         map[string]int `json:"moved_to"`
	Error                      string
}

func (p *process) drainStatus() (a drainAnswer) {
	if status, answer := request(http.MethodGet, p.nsqd("/drain"), nil); status == http.StatusOK {
		if err := json.Unmarshal([]byte(answer), &a); err != nil {
			p.t.Errorf("GET /drain: %v in %s", err, answer)
		}
	}
	return a
}

func TestDrainTransfersAllMessages(t *testing.T) {
	long(t)
	for name, flags := range durabilities(t, "--mem-queue-size=500") {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			drainAllMessages(t, startMesh(t, 3, flags...))
		})
	}
}

func drainAllMessages(t *testing.T, nodes []*process) {
	source := nodes[2]
	for _, names := range []string{"topic=orders&channel=c", "topic=orders&channel=paused"} {
		post(t, source.nsqd("/topic/create?topic=orders"), "")
		post(t, source.nsqd("/channel/create?"+names), "")
	}
	post(t, source.nsqd("/channel/pause?topic=orders&channel=paused"), "")
	p := newProducer(t, source.addr.TCP)
	for topic, n := range map[string]int{"orders": 2000, "alone": 30, "short#ephemeral": 5} {
		if err := publishBatches(p, topic, span{0, n}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.DeferredPublish("orders", time.Hour, []byte("2000")); err != nil {
		t.Fatal(err)
	}

	status, out, errOut := runTool(t, nodes[0], "", "node", "drain", "--wait=0", "--output=json", source.addr.TCP)
	var got drainAnswer
	if err := json.Unmarshal([]byte(out), &got); err != nil || status != exitOK {
		t.Fatalf("drain ended with %d: %s %s", status, out, errOut)
	}
	if got.State != "left" || got.Moved != 2*2001+30 || got.Dropped != 5 {
		t.Errorf("got %+v, want state left, 4032 moved and 5 dropped", got)
	}
	source.Await()
	if !source.Cmd.ProcessState.Success() {
		t.Errorf("the drained node ended with %v", source.Cmd.ProcessState)
	}
	sum := map[string]int{}
	for _, n := range nodes[:2] {
		sum["alone"] += int(n.topic("alone").Depth)
		for _, c := range n.topic("orders").Channels {
			sum[c.Name] += int(c.Depth)
			sum["deferred"] += int(c.Deferred)
			if c.Name == "paused" && !c.Paused {
				t.Errorf("channel %s is not paused on %s", c.Name, n.addr.TCP)
			}
		}
	}
	if got, want := fmt.Sprint(sum), "map[alone:30 c:2000 deferred:2 paused:2000]"; got != want {
		t.Errorf("the others have %s, want %s", got, want)
	}
	testkit.Wait(t, "a mesh that knows it left", func() bool { return len(nodes[0].producers("/nodes")) == 2 })
	source.start()
	if s := source.stats(); len(s) > 0 && (source.topic("orders").channel("c").Depth > 0 || source.topic("alone").Depth > 0) {
		t.Errorf("got %+v after a restart, want no messages", s)
	}
}

func TestDrainForwardsPublishesAndCanBeUndone(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	source := nodes[1]
	post(t, source.nsqd("/pub?topic=orders"), "x")
	forPublish := lookupPath("orders") + "&for=publish"
	testkit.Wait(t, "both as publishers", func() bool { return len(nodes[0].producers(forPublish)) == 2 })
	consumer := subscribe(t, source, "busy", "c")
	consumer.Send("RDY 1\n")
	post(t, source.nsqd("/pub?topic=busy"), "x")
	held := consumer.Message() // the drain cannot end, and the node cannot exit, while this is in flight
	source.Signal(syscall.SIGUSR1)
	testkit.Wait(t, "no more than one to publish to", func() bool { return len(nodes[0].producers(forPublish)) == 1 })
	if status, out, errOut := runTool(t, nodes[0], "", "node", "drain", "--stay", "--wait=1h", "--detach", source.addr.HTTP); status != exitOK {
		t.Fatal(out, errOut) // --stay cancels the exit that SIGUSR1 asked for
	}
	consumer.Sendf("FIN %s\n", held.ID)
	consumer.Close()
	testkit.Wait(t, "a drained node", func() bool { return source.drainStatus().State == "drained" })
	before := nodes[0].topic("orders").MessageCount
	post(t, source.nsqd("/pub?topic=orders"), "x")
	if err := newProducer(t, source.addr.TCP).Publish("orders", []byte("x")); err != nil {
		t.Errorf("PUB: %v", err)
	}
	if n := nodes[0].topic("orders").MessageCount - before; n != 2 || source.topic("orders").Depth != 0 {
		t.Errorf("the other node got %d of 2 messages", n)
	}
	if info := get(t, source.nsqd("/info")); !strings.Contains(info, `"draining":true`) {
		t.Errorf("/info: %s", info)
	}
	testkit.Wait(t, "the other node's admin API to show the drain", func() bool {
		return strings.Contains(get(t, "http://"+nodes[0].addr.AdminHTTP+"/api/v1/nodes"), `"drain":{"state":"drained"`)
	})
	if status, out, errOut := runTool(t, nodes[0], "", "node", "drain", "--undo", source.addr.HTTP); status != exitOK {
		t.Fatal(out, errOut)
	}
	testkit.Wait(t, "both as publishers again", func() bool { return len(nodes[0].producers(forPublish)) == 2 })
	post(t, source.nsqd("/pub?topic=orders"), "x")
}

func TestKillDuringTransferLosesNothing(t *testing.T) {
	long(t)
	for name, flags := range durabilities(t, "--mem-queue-size=0") {
		for _, victim := range []string{"source", "target"} {
			t.Run(name+", "+victim, func(t *testing.T) {
				t.Parallel()
				killDuringTransfer(t, victim, flags)
			})
		}
	}
}

func killDuringTransfer(t *testing.T, victim string, flags []string) {
	const n = 20000
	nodes := []*process{startNode(t, t.TempDir(), append(fixedPorts(t), flags...)...)}
	for range 2 {
		nodes = append(nodes, startNode(t, t.TempDir(), slices.Concat(fixedPorts(t), flags, []string{"--gossip-seed=" + nodes[0].addr.Gossip})...))
	}
	waitForNodes(t, 3, nodes...)
	source := nodes[1]
	post(t, source.nsqd("/topic/create?topic=orders"), "")
	post(t, source.nsqd("/channel/create?topic=orders&channel=c"), "")
	if err := publishBatches(newProducer(t, source.addr.TCP), "orders", span{0, n}); err != nil {
		t.Fatal(err)
	}
	post(t, source.nsqd("/drain?wait=0s&stay=true"), "")
	testkit.Wait(t, "some that moved", func() bool { return source.drainStatus().Moved > 0 })
	killed := source
	if victim == "target" {
		for _, other := range []*process{nodes[0], nodes[2]} {
			if other.topic("orders").channel("c").Depth > 0 {
				killed = other
			}
		}
	}
	before := source.drainStatus()
	killed.Kill()
	killed.start()
	if killed == source {
		post(t, source.nsqd("/drain?wait=0s&stay=true"), "")
	}
	testkit.Wait(t, "a drained node", func() bool { return source.drainStatus().State == "drained" })

	all := newTally(n)
	c := newConsumer(t, "orders", "c", 1000, all.handle)
	for _, p := range nodes {
		if err := c.ConnectToNSQD(p.addr.TCP); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Wait(t, "every message", func() bool { return all.distinct.Load() == n })
	t.Logf("killed when %d of %d had moved; %d duplicates", before.Moved, n, all.duplicates.Load())
	if all.duplicates.Load() > 3000 {
		t.Errorf("got %d duplicates, want at most the 3000 that can be in transit", all.duplicates.Load())
	}
}

// Each of three nodes is taken down and started again while producers, which try another node when one refuses, and
// consumers go on.
func TestRollingRestartLosesNothing(t *testing.T) {
	long(t)
	for name, takeDown := range map[string]func(t *testing.T, p, other *process){
		"drained": func(t *testing.T, p, other *process) {
			if status, out, errOut := runTool(t, other, "", "node", "drain", "--wait=2s", p.addr.TCP); status != exitOK {
				t.Fatalf("drain: %s %s", out, errOut)
			}
			p.Await()
		},
		"stopped": func(_ *testing.T, p, _ *process) { p.stop() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := []*process{startNode(t, t.TempDir(), fixedPorts(t)...)}
			for range 2 {
				nodes = append(nodes, startNode(t, t.TempDir(), append(fixedPorts(t), "--gossip-seed="+nodes[0].addr.Gossip)...))
			}
			waitForNodes(t, 3, nodes...)
			post(t, nodes[0].nsqd("/topic/create?topic=orders"), "")
			post(t, nodes[0].nsqd("/channel/create?topic=orders&channel=c"), "")
			const most = 200000
			all := newTally(most)
			for range 2 {
				c := newConsumer(t, "orders", "c", 100, all.handle)
				var lookups []string
				for _, p := range nodes {
					lookups = append(lookups, p.addr.LookupHTTP)
				}
				if err := c.ConnectToNSQLookupds(lookups); err != nil {
					t.Fatal(err)
				}
			}
			load := startLoad(t, nodes, most)
			for i, p := range nodes {
				load.advance(300)
				takeDown(t, p, nodes[(i+1)%3])
				load.advance(300)
				p.start("--gossip-seed=" + nodes[(i+1)%3].addr.Gossip)
				waitForNodes(t, 3, nodes...)
			}
			sent, refused := load.end()
			awaitWhileRising(t, "every acknowledged message", &all.distinct, func() bool { return !load.anyMissing(all) })
			t.Logf("%d acknowledged, %d times another node was tried, %d duplicates", sent, refused, all.duplicates.Load())
		})
	}
}

// load publishes until end is called. It retries an unacknowledged message on the next node.
type load struct {
	t          testing.TB
	nodes      []*process
	next       atomic.Int64
	sent       atomic.Int64
	refused    atomic.Int64
	acked      []atomic.Bool
	stop       chan struct{}
	publishers sync.WaitGroup
}

func startLoad(t *testing.T, nodes []*process, most int) *load {
	l := &load{t: t, nodes: nodes, acked: make([]atomic.Bool, most), stop: make(chan struct{})}
	for i := range 3 {
		var urls []string
		for j := range nodes {
			urls = append(urls, nodes[(i+j)%len(nodes)].nsqd("/pub?topic=orders"))
		}
		l.publishers.Go(func() { l.publish(urls) })
	}
	t.Cleanup(func() { l.end() })
	return l
}

// publish goes by HTTP: a go-nsq producer has a data race of its own when it connects again.
func (l *load) publish(urls []string) {
	client := &http.Client{Timeout: patience}
	defer client.CloseIdleConnections()
	pace := time.NewTicker(3 * time.Millisecond) // nodes need the processors for what is tested
	defer pace.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-pace.C:
		}
		n := l.next.Add(1) - 1
		if n >= int64(len(l.acked)) {
			return
		}
		for i, begin := 0, time.Now(); ; i++ {
			resp, err := client.Post(urls[i%len(urls)], "", strings.NewReader(strconv.FormatInt(n, 10)))
			if err == nil {
				resp.Body.Close()
			}
			if err == nil && resp.StatusCode == http.StatusOK {
				l.acked[n].Store(true)
				l.sent.Add(1)
				break
			}
			l.refused.Add(1)
			if time.Since(begin) > patience {
				l.t.Errorf("nobody takes message %d", n)
				return
			}
			if i%len(urls) == len(urls)-1 {
				time.Sleep(5 * time.Millisecond)
			}
		}
	}
}

// advance waits until n more messages are acknowledged.
func (l *load) advance(n int64) {
	l.t.Helper()
	until := l.sent.Load() + n
	awaitWhileRising(l.t, fmt.Sprint(n, " more messages"), &l.sent, func() bool { return l.sent.Load() >= until })
}

// awaitWhileRising waits until done returns true. It ends the test only if progress stands still for all its patience,
// so a slow machine may take any time.
func awaitWhileRising(t testing.TB, what string, progress *atomic.Int64, done func() bool) {
	t.Helper()
	for !done() {
		before := progress.Load()
		testkit.Wait(t, what, func() bool { return progress.Load() > before || done() })
	}
}

func (l *load) end() (sent, refused int64) {
	select {
	case <-l.stop:
	default:
		close(l.stop)
	}
	l.publishers.Wait()
	return l.sent.Load(), l.refused.Load()
}

func (l *load) anyMissing(all *tally) bool {
	for n := range l.acked {
		if l.acked[n].Load() && all.times[n].Load() == 0 {
			return true
		}
	}
	return false
}

func TestStopLetsConsumersFinish(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), "--stop-grace=20s")
	post(t, p.nsqd("/topic/create?topic=orders"), "")
	post(t, p.nsqd("/channel/create?topic=orders&channel=c"), "")
	post(t, p.nsqd("/mpub?topic=orders"), "1\n2\n3")
	w := testkit.Dial(t, p.addr.TCP)
	w.Send("SUB orders c\nRDY 2\n")
	got := w.Messages(2)
	p.Signal(syscall.SIGTERM)
	testkit.Wait(t, "a node that refuses", func() bool {
		status, _ := request(http.MethodPost, p.nsqd("/pub?topic=probe%23ephemeral"), strings.NewReader("x"))
		return status == http.StatusServiceUnavailable
	})
	for _, m := range got {
		w.Sendf("FIN %s\n", m.ID)
	}
	p.Await()
	if !p.Cmd.ProcessState.Success() {
		t.Fatal(p.Cmd.ProcessState)
	}
	p.start()
	if c := p.topic("orders").channel("c"); c.Depth != 1 {
		t.Errorf("got depth %d, want 1: 2 of 3 messages were finished", c.Depth)
	}
}

func TestKillDuringStopGraceLosesNothing(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), inMemory(t), "--stop-grace=1h", "--log-level=info")
	post(t, p.nsqd("/mpub?topic=orders"), "1\n2\n3")
	w := testkit.Dial(t, p.addr.TCP)
	w.Send("SUB orders c\nRDY 2\n")
	w.Messages(2)
	p.Signal(syscall.SIGTERM)
	testkit.Wait(t, "the first step of the stop", func() bool { return strings.Contains(p.Log.String(), "messages saved") })
	p.Kill()
	p.start()
	if c := p.topic("orders").channel("c"); c.Depth != 3 {
		t.Errorf("got depth %d, want 3", c.Depth)
	}
}

func TestSecondSignalSkipsStopGrace(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), inMemory(t), "--stop-grace=1h")
	post(t, p.nsqd("/topic/create?topic=orders"), "")
	post(t, p.nsqd("/channel/create?topic=orders&channel=c"), "")
	post(t, p.nsqd("/mpub?topic=orders"), "1\n2\n3")
	w := testkit.Dial(t, p.addr.TCP)
	w.Send("SUB orders c\nRDY 2\n")
	w.Messages(2)
	p.Signal(syscall.SIGTERM)
	testkit.Wait(t, "a node that refuses", func() bool {
		status, _ := request(http.MethodPost, p.nsqd("/pub?topic=probe%23ephemeral"), strings.NewReader("x"))
		return status == http.StatusServiceUnavailable
	})
	p.Signal(syscall.SIGTERM)
	p.Await()
	p.start()
	if c := p.topic("orders").channel("c"); c.Depth != 3 {
		t.Errorf("got depth %d, want 3", c.Depth)
	}
}
