package e2e

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// TestStockClusterBecomesAMesh follows the steps of docs/migration.md under traffic, none of which may be lost. At each stage it takes
// every action of nsqadmin, and compares the result with a cluster that stays stock.
func TestStockClusterBecomesAMesh(t *testing.T) {
	long(t)
	c := startCluster(t, false)
	live := startLiveTopic(c)
	o := newOracle(t, 0, c)
	o.restartHost = func(of *nsqCluster, h *nsqHost) {
		if of == c && !h.migrated {
			defer live.rest(h)()
		}
		of.restart(h)
	}
	stage := func(name string, h *nsqHost) {
		t.Log("stage", name)
		o.takeEveryAction(name) // the topic's last messages stay through all later stages
		live.takeOff(h)
	}
	stage("stock", c.hosts[0])
	for i, h := range c.hosts {
		resume := live.rest(h)
		backlog := c.recreateWithBacklog(h)
		h.migrated = true
		c.restart(h)
		resume()
		c.consumeRecreated(backlog)
		c.mustSucceed("channel", "lag", "--lookupd-http-address="+h.at.LookupHTTP)
		stage(fmt.Sprint("nodes", i+1), h)
	}

	c.asksMesh = true
	c.startNsqadmin()
	live.connect()
	stage("both-lookups", c.hosts[0])

	lookupd := c.lookupd
	c.lookupd = nil
	c.startNsqadmin()
	live.connect()
	for _, h := range c.hosts {
		c.restart(h)
	}
	lookupd.stop()
	stage("mesh", c.hosts[1])

	o.finish()
	for _, h := range c.hosts {
		live.rest(h)()
	}
}

// recreateWithBacklog deletes a channel through nsqadmin, makes it again, and leaves messages for it on a host.
func (c *nsqCluster) recreateWithBacklog(h *nsqHost) (bodies []string) {
	create := func() {
		for _, each := range c.hosts {
			post(c.t, each.nsqd("/topic/create?topic=again"), "")
			post(c.t, each.nsqd("/channel/create?topic=again&channel=c"), "")
		}
		c.settle("again")
	}
	create()
	c.click(http.MethodDelete, "topics/again/c", "")
	create()
	producer := newProducer(c.t, h.at.TCP)
	for n := range 50 {
		bodies = append(bodies, fmt.Sprint(n, "@", h.at.TCP))
		if err := producer.Publish("again", []byte(bodies[n])); err != nil {
			c.t.Fatal(err)
		}
	}
	c.settle("again")
	return bodies
}

func (c *nsqCluster) consumeRecreated(bodies []string) {
	arrived := newBodySet()
	consumer := newConsumer(c.t, "again", "c", 30, func(m *nsq.Message) error {
		arrived.add(string(m.Body))
		return nil
	})
	if err := consumer.ConnectToNSQLookupds(c.lookupAddresses()); err != nil {
		c.t.Fatal(err)
	}
	arrived.await(c.t, "again/c", bodies)
	consumer.Stop()
	<-consumer.StopChan
}

// liveTopic is published to at every host, and consumed, all the time.
type liveTopic struct {
	*nsqCluster
	publishers map[*nsqHost]*livePublisher
	consumer   *nsq.Consumer
	arrived    *bodySet
}

type livePublisher struct {
	publishing   sync.Mutex
	acknowledged *bodySet
}

func startLiveTopic(c *nsqCluster) *liveTopic {
	l := &liveTopic{nsqCluster: c, publishers: map[*nsqHost]*livePublisher{}, arrived: newBodySet()}
	for i, h := range c.hosts {
		p, producer := &livePublisher{acknowledged: newBodySet()}, newProducer(c.t, h.at.TCP)
		l.publishers[h] = p
		go p.run(c.t.Context(), producer, i)
	}
	l.connect()
	return l
}

func (p *livePublisher) run(ctx context.Context, producer *nsq.Producer, host int) {
	for n := 0; sleep.For(ctx, 10*time.Millisecond); n++ {
		body := fmt.Sprintf("%d@%d", n, host)
		p.publishing.Lock()
		if producer.Publish("live", []byte(body)) == nil {
			p.acknowledged.add(body)
		}
		p.publishing.Unlock()
	}
}

// connect replaces the consumer by one that asks the present lookups.
func (l *liveTopic) connect() {
	if l.consumer != nil {
		l.consumer.Stop()
	}
	l.consumer = newConsumer(l.t, "live", "c", 30, func(m *nsq.Message) error {
		l.arrived.add(string(m.Body))
		return nil
	})
	if err := l.consumer.ConnectToNSQLookupds(l.lookupAddresses()); err != nil {
		l.t.Fatal(err)
	}
}

// awaitPublish returns when a host has acknowledged another message.
func (l *liveTopic) awaitPublish(h *nsqHost) {
	acknowledged := l.publishers[h].acknowledged
	before := len(acknowledged.list())
	testkit.Wait(l.t, "a publish", func() bool { return len(acknowledged.list()) > before })
}

// rest stops publishing to a host, and waits for all that it has acknowledged. It comes before the steps in which stock may drop messages:
// taking the topic off, and stopping an nsqd that is just delivering.
func (l *liveTopic) rest(h *nsqHost) (resume func()) {
	p := l.publishers[h]
	l.awaitPublish(h)
	p.publishing.Lock()
	l.arrived.await(l.t, "live/c", p.acknowledged.list())
	return p.publishing.Unlock
}

// takeOff takes the topic off a host while the others have a backlog.
func (l *liveTopic) takeOff(h *nsqHost) {
	l.awaitEverywhere()
	resume := l.rest(h)
	l.act("pause", "live/c")
	for _, other := range l.hosts {
		if other != h {
			l.awaitPublish(other)
		}
	}
	l.nsqCluster.takeOff("live", h)
	resume()
	l.awaitEverywhere()
	l.act("unpause", "live/c")
}

func (l *liveTopic) awaitEverywhere() {
	testkit.Wait(l.t, "a consumer at every host", func() bool {
		return !slices.ContainsFunc(l.hosts, func(h *nsqHost) bool { return h.topic("live").channel("c").Clients == 0 })
	})
	l.settle("live")
}
