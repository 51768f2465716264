package e2e

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/follow"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// meshOf returns a follow.Mesh with the lookup addresses of nodes.
func meshOf(nodes ...*process) follow.Mesh {
	m := follow.Mesh{Log: slog.New(slog.DiscardHandler)}
	for _, n := range nodes {
		m.Lookups = append(m.Lookups, n.addr.LookupHTTP)
	}
	return m
}

// received collects what a consumer of all nodes got.
type received struct {
	mu     sync.Mutex
	bodies map[string]time.Time
}

func (r *received) at(body string) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bodies[body]
}

func followAll(t testing.TB, m follow.Mesh, topic string) *received {
	t.Helper()
	cfg := nsq.NewConfig()
	cfg.MaxInFlight = 50
	cfg.Logger = nil
	c, err := follow.NewConsumer(topic, "c", cfg)
	if err != nil {
		t.Fatal(err)
	}
	r := &received{bodies: map[string]time.Time{}}
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.bodies[string(m.Body)] = time.Now()
		return nil
	}))
	if err := c.Follow(m); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Stop()
		<-c.StopChan
	})
	return r
}

func followingProducer(t testing.TB, m follow.Mesh) *follow.Producer {
	t.Helper()
	p, err := follow.NewProducer(nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Follow(m); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	return p
}

// A consumer finds a topic that is new on a node without polling. A killed node, even the watched one, stalls neither publishers nor
// consumers.
func TestFollowClientsSurviveKilledNodes(t *testing.T) {
	long(t)
	const topic = "orders"
	const quick = "--msg-timeout=3s" // a message that was relayed through a killed node stays in flight until then
	nodes := []*process{startNode(t, t.TempDir(), append(fixedPorts(t), quick)...)}
	for range 2 {
		nodes = append(nodes, startNode(t, t.TempDir(), append(fixedPorts(t), quick, "--gossip-seed="+nodes[0].addr.Gossip)...))
	}
	waitForNodes(t, 3, nodes...)
	got := followAll(t, meshOf(nodes...), topic)
	arrives := func(body string) time.Duration {
		t.Helper()
		return testkit.Wait(t, body, func() bool { return !got.at(body).IsZero() })
	}
	for i, n := range nodes {
		body := fmt.Sprint("first of node ", i)
		post(t, n.nsqd("/pub?topic="+topic), body)
		t.Logf("%s: handled after %v", body, arrives(body))
	}

	producer := followingProducer(t, meshOf(nodes...))
	stop := make(chan struct{})
	var newest atomic.Int64 // the number of the message that is being published
	var publishing sync.WaitGroup
	tenMoreArrive := func() { // they go to the nodes in turn
		t.Helper()
		for i, last := newest.Load()+1, newest.Load()+10; i <= last; i++ {
			arrives(fmt.Sprint("message ", i))
		}
	}
	publishing.Go(func() {
		for i := int64(0); ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(2 * time.Millisecond):
			}
			newest.Store(i)
			if err := producer.Publish(topic, fmt.Append(nil, "message ", i)); err != nil {
				t.Errorf("message %d: %v", i, err)
			}
		}
	})
	for _, victim := range nodes { // each of them was watched by somebody or is now
		tenMoreArrive()
		victim.Kill()
		waitForNodes(t, 2, slices.DeleteFunc(slices.Clone(nodes), func(n *process) bool { return n == victim })...)
		tenMoreArrive()
		victim.start()
		waitForNodes(t, 3, nodes...)
	}
	late := startNode(t, t.TempDir(), "--gossip-seed="+nodes[0].addr.Gossip)
	testkit.Wait(t, "a message on the node that came late", func() bool { return late.topic(topic).MessageCount > 0 })
	close(stop)
	publishing.Wait()
	for _, n := range append(nodes, late) {
		testkit.Wait(t, "an empty channel", func() bool {
			c := n.topic(topic).channel("c")
			return c.Depth+c.InFlight+c.Deferred == 0
		})
	}
}
