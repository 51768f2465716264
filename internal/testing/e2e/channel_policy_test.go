package e2e

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// Every node has a backlog, and the consumers are connected to the first one only, so that the others' messages come through relays.
func TestLimitsOfChannelsHoldForTheWholeMesh(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 3)
	setPolicy(t, nodes, "t", `{"durability": "disk"}`)
	setPolicy(t, nodes, "t:few", `{"max-in-flight": 7}`)
	setPolicy(t, nodes, "t:slow", `{"max-rate": "30/s", "filter": "bytes:0-4=paid"}`)
	for _, n := range nodes {
		post(t, n.nsqd("/topic/create?topic=t"), "")
	}
	for _, n := range nodes {
		testkit.Wait(t, "the topic on all nodes", func() bool { return n.listsProducers("t", nodes...) })
	}
	for _, n := range nodes {
		post(t, n.nsqd("/channel/create?topic=t&channel=few"), "")
		post(t, n.nsqd("/channel/create?topic=t&channel=slow"), "")
		postAll(t, n, "t", "open"+n.addr.TCP, 200)
		postAll(t, n, "t", "paid"+n.addr.TCP, 15)
	}
	consume := func(channel string, handle nsq.HandlerFunc) {
		if err := newConsumer(t, "t", channel, 100, handle).ConnectToNSQD(nodes[0].addr.TCP); err != nil {
			t.Fatal(err)
		}
	}

	var held atomic.Int64
	firstJobs, finishFirstJobs := context.WithCancel(t.Context())
	defer finishFirstJobs()
	consume("few", func(m *nsq.Message) error {
		m.DisableAutoResponse()
		if held.Add(1) <= 7 {
			context.AfterFunc(firstJobs, m.Finish)
		} else {
			context.AfterFunc(t.Context(), m.Finish)
		}
		return nil
	})
	var paid atomic.Int64
	began := time.Now()
	consume("slow", func(m *nsq.Message) error {
		if n, most := paid.Add(1), 3+30*(time.Since(began).Seconds()+0.1); float64(n) > most || !strings.HasPrefix(string(m.Body), "paid") {
			t.Errorf("delivery %d is %s, when %.0f are allowed", n, m.Body, most)
		}
		return nil
	})
	testkit.Wait(t, "the paid messages of all nodes", func() bool { return paid.Load() == 45 })
	testkit.Wait(t, "the whole limit", func() bool { return held.Load() >= 7 })
	if held.Load() != 7 {
		t.Errorf("%d messages are in flight, want 7", held.Load())
	}
	for _, n := range nodes {
		if stats := get(t, n.nsqd("/stats?format=json")); !strings.Contains(stats, `"filtered":200`) || !strings.Contains(stats, `"throttled":"max-in-flight"`) {
			t.Errorf("a node shows %s", stats)
		}
	}

	nodes[2].Kill()
	testkit.Wait(t, "the node to count as dead", func() bool { return nodes[0].listsProducers("t", nodes[:2]...) })
	if held.Load() != 7 {
		t.Errorf("the consumer has got %d messages, although it still holds seven", held.Load())
	}
	finishFirstJobs()
	testkit.Wait(t, "the part of the dead node to go to the others", func() bool {
		return held.Load() == 14 && nodes[0].topic("t").channel("few").InFlight+nodes[1].topic("t").channel("few").InFlight == 7
	})
}
