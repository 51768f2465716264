package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

const (
	owedChannel = "app" // must get every acknowledged message
	retryPause  = 200 * time.Millisecond
)

// teamTraffic is the traffic of programs with different tokens. Each publishes and consumes at every node, and keeps trying when it is refused.
// A body is its number among all publishes.
type teamTraffic struct {
	t                 *testing.T
	addresses, topics []string
	tls               *tls.Config
	ctx               context.Context
	stopPublishers    func()
	publishers        sync.WaitGroup

	mu        sync.Mutex
	senders   []*teamProgram // by number
	acked     []int
	delivered map[int]bool // on owedChannel
	forbidden []string     // deliveries that must not have happened
}

type teamProgram struct {
	*teamTraffic
	channel   string
	consumers []*nsq.Consumer
	newest    []atomic.Int64 // the last number received, for each topic
	outFrom   int            // the first number that it must neither send nor get; mu guards it
}

func newTeamTraffic(t *testing.T, nodes []*process, config *tls.Config, topics ...string) *teamTraffic {
	ctx, cancel := context.WithCancel(t.Context())
	traffic := &teamTraffic{t: t, topics: topics, tls: config, ctx: ctx, stopPublishers: cancel, delivered: map[int]bool{}}
	for _, n := range nodes {
		traffic.addresses = append(traffic.addresses, n.addr.TCP)
		for _, topic := range topics {
			post(t, n.nsqd("/topic/create?topic="+topic), "")
			post(t, n.nsqd("/channel/create?channel="+owedChannel+"&topic="+topic), "")
		}
	}
	t.Cleanup(traffic.publishers.Wait)
	return traffic
}

// join starts a program, and waits until it gets messages.
func (traffic *teamTraffic) join(channel, token string) *teamProgram {
	p := &teamProgram{teamTraffic: traffic, channel: channel, newest: make([]atomic.Int64, len(traffic.topics)), outFrom: math.MaxInt}
	config := nsq.NewConfig() // it uses TLS and AUTH where a node has them
	config.TlsV1, config.TlsConfig, config.AuthSecret = true, traffic.tls, token
	config.MaxInFlight, config.MaxAttempts, config.LookupdPollInterval = 100, 0, retryPause
	config.OutputBufferTimeout = 25 * time.Millisecond
	for i, topic := range traffic.topics {
		config.Logger = nil
		c, _ := nsq.NewConsumer(topic, channel, config)
		c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error { return p.receive(i, m) }))
		p.t.Cleanup(c.Stop)
		p.consumers = append(p.consumers, c)
		for _, address := range traffic.addresses {
			testkit.Retry(p.t, func() error { return c.ConnectToNSQD(address) })
			traffic.publishers.Go(func() { p.publish(address, topic, config) })
		}
	}
	p.awaitMessages()
	return p
}

func (p *teamProgram) publish(address, topic string, config *nsq.Config) {
	config.Logger = nil
	producer, _ := nsq.NewProducer(address, config)
	// If a stopping node hangs up right after the handshake, go-nsq's Publish can block until Stop.
	context.AfterFunc(p.ctx, producer.Stop)
	for sleep.For(p.ctx, 50*time.Millisecond) {
		p.mu.Lock()
		number := len(p.senders)
		p.senders = append(p.senders, p)
		p.mu.Unlock()
		if err := producer.Publish(topic, []byte(strconv.Itoa(number))); err != nil {
			sleep.For(p.ctx, retryPause)
			continue
		}
		p.mu.Lock()
		p.acked = append(p.acked, number)
		p.mu.Unlock()
	}
}

func (p *teamProgram) receive(topic int, m *nsq.Message) error {
	number, err := strconv.Atoi(string(m.Body))
	p.newest[topic].Store(int64(number))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.channel == owedChannel {
		p.delivered[number] = true
	}
	if sender := p.senders[number]; number >= min(p.outFrom, sender.outFrom) {
		p.forbidden = append(p.forbidden, fmt.Sprint(number, " from ", sender.channel, " to ", p.channel))
	}
	return err
}

// awaitMessages waits until the program is connected to all nodes, and has a new message of each topic.
func (p *teamProgram) awaitMessages() {
	p.t.Helper()
	for i, c := range p.consumers {
		testkit.Wait(p.t, "connections of "+p.channel, func() bool { return c.Stats().Connections == len(p.addresses) })
		p.mu.Lock()
		from := int64(len(p.senders))
		p.mu.Unlock()
		testkit.Wait(p.t, "messages for "+p.channel, func() bool { return p.newest[i].Load() > from })
	}
}

// forbid waits until the nodes have disconnected the program. No later message may come from it or go to it.
func (p *teamProgram) forbid() {
	p.t.Helper()
	for _, c := range p.consumers {
		testkit.Wait(p.t, "the nodes to disconnect "+p.channel, func() bool { return c.Stats().Connections == 0 })
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.outFrom = len(p.senders)
}

// finish checks that every acknowledged message arrives, and that no forbidden one has.
func (traffic *teamTraffic) finish() {
	traffic.stopPublishers()
	traffic.publishers.Wait()
	testkit.Retry(traffic.t, func() error {
		traffic.mu.Lock()
		defer traffic.mu.Unlock()
		lost := slices.DeleteFunc(slices.Clone(traffic.acked), func(number int) bool { return traffic.delivered[number] })
		if len(lost)+len(traffic.forbidden) > 0 {
			return fmt.Errorf("lost %v, and delivered the forbidden %q", lost, traffic.forbidden)
		}
		return nil
	})
	traffic.t.Logf("%d of %d publishes were acknowledged", len(traffic.acked), len(traffic.senders))
}
