package browser

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// shop is a mesh of three nodes with the traffic of a web shop, so that the admin pages have something to show.
type shop struct {
	nodes []*process
	stop  func() // ends the traffic
}

func startShop(t testing.TB, flags ...string) *shop {
	t.Helper()
	flags = append(flags, "--e2e-processing-latency-percentile=0.5,0.99", "--cluster-name=shop", "--topology-region=eu")
	s := &shop{nodes: []*process{startNode(t, append(flags, "--node-name=anna", "--topology-zone=eu-1")...)}}
	seed := "--gossip-seed=" + s.nodes[0].addr.Gossip
	for _, name := range []string{"bert", "carl"} {
		s.nodes = append(s.nodes, startNode(t, append(flags, seed, "--node-name="+name, "--topology-zone=eu-2")...))
	}
	for _, n := range s.nodes {
		testkit.Wait(t, "a mesh of three", func() bool { return n.countListed("/nodes") == 3 })
	}
	s.startTraffic(t)
	for _, queue := range [][2]string{{"orders", "billing"}, {"orders", "shipping"}, {"reports", "archive"}} {
		s.nodes[0].awaitChannel(queue[0], queue[1])
	}
	return s
}

// startTraffic publishes and consumes until it is stopped.
func (s *shop) startTraffic(t testing.TB) {
	t.Helper()
	closing := make(chan struct{})
	var sellers sync.WaitGroup
	for i, node := range s.nodes {
		config := nsq.NewConfig()
		config.Logger = nil
		producer, _ := nsq.NewProducer(node.addr.TCP, config)
		t.Cleanup(producer.Stop)
		sellers.Go(func() { publishShopMessages(producer, i, closing) })
	}
	s.stop = sync.OnceFunc(func() {
		close(closing)
		sellers.Wait()
	})
	t.Cleanup(s.stop)
	s.consume(t, "orders", "billing", 20, func(*nsq.Message) error { return nil })
	s.consume(t, "orders", "shipping", 5, func(m *nsq.Message) error {
		time.Sleep(time.Millisecond)
		return nil
	})
	s.consume(t, "payments", "ledger", 5, func(m *nsq.Message) error {
		if m.Attempts == 1 && rand.IntN(10) == 0 {
			m.RequeueWithoutBackoff(100 * time.Millisecond)
		}
		return nil
	})
	s.consume(t, "emails.outbound", "smtp", 1, func(m *nsq.Message) error {
		time.Sleep(50 * time.Millisecond)
		return nil
	})
	for _, path := range []string{"/topic/create?topic=reports", "/channel/create?topic=reports&channel=archive"} {
		post(t, s.nodes[1].nsqd(path), "")
	}
}

func (s *shop) consume(t testing.TB, topic, channel string, inFlight int, handle nsq.HandlerFunc) {
	t.Helper()
	config := nsq.NewConfig()
	config.MaxInFlight, config.LookupdPollInterval, config.MaxAttempts = inFlight, 200*time.Millisecond, 0
	config.Logger = nil
	c, err := nsq.NewConsumer(topic, channel, config)
	if err != nil {
		t.Fatal(err)
	}
	c.AddHandler(handle)
	t.Cleanup(c.Stop)
	var addresses []string
	for _, node := range s.nodes {
		addresses = append(addresses, node.addr.LookupHTTP)
	}
	if err := c.ConnectToNSQLookupds(addresses); err != nil {
		t.Fatal(err)
	}
}

// publishShopMessages publishes a few messages of each kind every 100 ms. It ignores errors, because tests kill nodes.
func publishShopMessages(p *nsq.Producer, shop int, closing chan struct{}) {
	pause := time.NewTicker(100 * time.Millisecond)
	defer pause.Stop()
	for n := 0; ; n++ {
		select {
		case <-closing:
			return
		case <-pause.C:
		}
		for i := range 10 + rand.IntN(10) {
			_ = p.Publish("orders", fmt.Appendf(nil, `{"order":%d,"shop":%d,"items":[{"sku":"A-%d","count":%d}],"total":"%d.50"}`, n*100+i, shop, i, i%3+1, i*7+12))
		}
		for range 3 {
			_ = p.Publish("payments", fmt.Appendf(nil, `{"order":%d,"paid":true}`, n*100))
		}
		_ = p.Publish("emails.outbound", fmt.Appendf(nil, "To: customer-%d@example.com\nSubject: Thank you", n))
		if shop == 1 && n%5 == 0 {
			_ = p.Publish("reports", fmt.Appendf(nil, "report %d", n))
		}
	}
}
