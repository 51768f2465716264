package e2e

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// Stock NSQ is the oracle for a user without policies: two clusters get the same random actions of clients and nsqadmin, and whatever
// the stock one delivers, the other must deliver too. docs/migration.md lists the intended differences, and these tests allow no other:
//
//   - order, time, duplicates, nodes: they compare the sets of bodies that a channel has delivered on all hosts.
//   - reach of a call: all changes go through nsqadmin, which calls every nsqd.
//   - pause: no host gets a topic while any of it is paused.
//   - deleted topic: consumers subscribe only to topics that exist.
//   - nsq_tail: no channel has its name.

var stockSeeds = flag.Uint64("stock-seeds", 1, "how many plans TestMeshDeliversWhatStockDelivers tries")

func TestMeshDeliversWhatStockDelivers(t *testing.T) {
	long(t)
	for seed := range *stockSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			o := newOracle(t, seed, startCluster(t, true))
			o.exact = *stockSeeds > 1 // only in a search, so that a loss in stock cannot fail an ordinary run
			for range 4 {
				o.takeEveryAction("a", "b")
			}
			o.restartWithBacklog("a")
			o.finish()
		})
	}
}

// oracle takes each action on a stock cluster and then on the one under test.
type oracle struct {
	t              *testing.T
	rnd            *rand.Rand
	stock, subject *nsqCluster
	restartHost    func(*nsqCluster, *nsqHost)
	topics         []string
	published      int
	exact          bool // the subject may not deliver more than stock either
}

func newOracle(t *testing.T, seed uint64, subject *nsqCluster) *oracle {
	return &oracle{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), stock: startCluster(t, false), subject: subject, restartHost: (*nsqCluster).restart}
}

// target is what an action is taken on, and what the stock cluster has of it.
type target struct {
	topic, channel string
	host           int

	holders                    int
	onHost, hasChannel, paused bool // paused: the topic or any of its channels
}

func (at target) queue() string { return at.topic + "/" + at.channel }

func (o *oracle) look(topic, channel string, host int) target {
	at := target{topic: topic, channel: channel, host: host}
	for _, p := range o.stock.holders(topic) {
		stats := p.topic(topic)
		at.holders++
		at.onHost = at.onHost || p == o.stock.hosts[host].process
		at.paused = at.paused || stats.Paused
		for _, c := range stats.Channels {
			at.hasChannel = at.hasChannel || c.Name == channel
			at.paused = at.paused || c.Paused
		}
	}
	return at
}

type stockAction struct {
	name     string
	possible func(target) bool
	take     func(target)
}

// actions returns all actions, and those that are taken between them.
func (o *oracle) actions() (all, between []stockAction) {
	always := func(target) bool { return true }
	hasTopic := func(at target) bool { return at.holders > 0 }
	hasChannel := func(at target) bool { return at.hasChannel }
	between = []stockAction{
		{"publish", func(at target) bool { return at.onHost || !at.paused }, o.publish},
		{"consume", hasTopic, o.consume},
	}
	all = []stockAction{
		{"create topic", always, o.onBoth(func(c *nsqCluster, at target) {
			c.click(http.MethodPost, "topics", fmt.Sprintf(`{"topic":%q}`, at.topic))
		})},
		{"create channel", always, o.onBoth(func(c *nsqCluster, at target) {
			c.click(http.MethodPost, "topics", fmt.Sprintf(`{"topic":%q,"channel":%q}`, at.topic, at.channel))
		})},
		{"delete topic", hasTopic, o.onBoth(func(c *nsqCluster, at target) { c.click(http.MethodDelete, "topics/"+at.topic, "") })},
		{"delete channel", hasChannel, o.onBoth(func(c *nsqCluster, at target) { c.click(http.MethodDelete, "topics/"+at.queue(), "") })},
		{"take off", func(at target) bool { return at.onHost && (at.holders > 1 || !at.paused) }, o.onBoth(func(c *nsqCluster, at target) {
			c.holdMessages(at)
			c.takeOff(at.topic, c.hosts[at.host])
		})},
		{"restart", always, o.restart},
		{"view", hasChannel, o.onBoth(func(c *nsqCluster, at target) {
			for _, page := range []string{"topics", "topics/" + at.topic, "topics/" + at.queue(), "nodes", "nodes/" + c.hosts[at.host].at.HTTP, "counter"} {
				c.click(http.MethodGet, page, "")
			}
		})},
	}
	for _, verb := range []string{"pause", "unpause", "empty"} {
		all = append(all,
			stockAction{verb + " topic", hasTopic, o.onBoth(func(c *nsqCluster, at target) { c.act(verb, at.topic) })},
			stockAction{verb + " channel", hasChannel, o.onBoth(func(c *nsqCluster, at target) { c.act(verb, at.queue()) })})
	}
	return all, between
}

func (o *oracle) onBoth(take func(*nsqCluster, target)) func(target) {
	return func(at target) {
		for _, c := range []*nsqCluster{o.stock, o.subject} {
			take(c, at)
			c.settle(at.topic)
		}
	}
}

var oracleChannels = []string{"x", "y"}

// takeEveryAction takes each action once, in a random order, among publishes and consumers.
func (o *oracle) takeEveryAction(topics ...string) {
	o.topics = slices.Compact(slices.Sorted(slices.Values(append(o.topics, topics...))))
	try := func(a stockAction) bool {
		at := o.look(topics[o.rnd.IntN(len(topics))], oracleChannels[o.rnd.IntN(len(oracleChannels))], o.rnd.IntN(clusterHosts))
		if !a.possible(at) {
			return false
		}
		o.t.Logf("%s: %+v", a.name, at)
		a.take(at)
		return true
	}
	left, between := o.actions()
	for tries := 0; len(left) > 0; tries++ {
		try(between[0])
		try(between[o.rnd.IntN(len(between))])
		if i := o.rnd.IntN(len(left)); try(left[i]) {
			left = slices.Delete(left, i, i+1)
		} else if tries > 30 { // pauses can rule an action out
			o.unpause(topics)
		}
	}
}

func (o *oracle) publish(at target) {
	bodies := make([][]byte, 1+o.rnd.IntN(15))
	for i := range bodies {
		o.published++
		bodies[i] = fmt.Appendf(nil, "%d@%d", o.published, at.host)
	}
	deferred := o.rnd.IntN(40) == 0 // seldom, because stock takes up to 5 s to notice a new channel's delays
	o.onBoth(func(c *nsqCluster, at target) {
		p := newProducer(o.t, c.hosts[at.host].at.TCP)
		defer p.Stop()
		var err error
		if deferred {
			err = p.DeferredPublish(at.topic, 100*time.Millisecond, bodies[0])
		} else {
			err = p.MultiPublish(at.topic, bodies)
		}
		if err != nil {
			o.t.Fatal(err)
		}
	})(at)
}

func (o *oracle) restart(at target) {
	for _, c := range []*nsqCluster{o.stock, o.subject} {
		c.holdMessages(at)
		o.restartHost(c, c.hosts[at.host])
		for _, topic := range o.topics {
			c.settle(topic)
		}
	}
}

// restartWithBacklog restarts a host on which every channel of a topic has messages. Random restarts may all miss that, or a later
// action removes the messages before they are compared.
func (o *oracle) restartWithBacklog(topic string) {
	o.unpause(o.topics)
	host := o.rnd.IntN(clusterHosts)
	o.publish(o.look(topic, "", host))
	for _, channel := range oracleChannels {
		o.consume(o.look(topic, channel, host)) // which creates it
	}
	at := o.look(topic, oracleChannels[0], host)
	for range 3 {
		o.publish(at)
	}
	o.restart(at)
}

// holdMessages connects a consumer that answers nothing, until its host disconnects it. In a mesh it also gets messages of other nodes.
func (c *nsqCluster) holdMessages(at target) {
	if !at.onHost || !at.hasChannel {
		return
	}
	w := testkit.Dial(c.t, c.hosts[at.host].at.TCP)
	w.Sendf("SUB %s %s\nRDY 100\n", at.topic, at.channel)
	w.Answer()
	_ = w.Conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	_, _ = io.Copy(io.Discard, w.In)
}

// consume empties a channel of the stock cluster, and demands the same messages of the other one.
func (o *oracle) consume(at target) {
	want := o.stock.consume(at, nil)
	got := o.subject.consume(at, want)
	extra := slices.DeleteFunc(got, o.stock.delivered[at.queue()].has)
	if o.exact && len(extra) > 0 {
		o.t.Fatalf("%s delivered %v, which stock did not", at.queue(), extra)
	}
}

// consume finds a topic by the lookups and consumes a channel until it is empty or paused, and has delivered all of want. It requeues
// some messages once, and returns all that the channel has ever delivered.
func (c *nsqCluster) consume(at target, want []string) []string {
	if c.delivered[at.queue()] == nil {
		c.delivered[at.queue()] = newBodySet()
	}
	got := c.delivered[at.queue()]
	consumer := newConsumer(c.t, at.topic, at.channel, 30, func(m *nsq.Message) error {
		if m.Attempts == 1 && strings.Contains(string(m.Body), "7@") {
			m.RequeueWithoutBackoff(0)
		} else {
			got.add(string(m.Body))
		}
		return nil
	})
	if err := consumer.ConnectToNSQLookupds(c.lookupAddresses()); err != nil {
		c.t.Fatal(err)
	}
	got.await(c.t, at.queue(), want)
	testkit.Wait(c.t, "an empty channel", func() bool {
		return !slices.ContainsFunc(c.holders(at.topic), func(p *process) bool {
			topic := p.topic(at.topic)
			s := topic.channel(at.channel)
			return s.Clients == 0 || (topic.Depth > 0 && !topic.Paused) || (!s.Paused && s.Depth+s.InFlight+s.Deferred > 0)
		})
	})
	consumer.Stop()
	<-consumer.StopChan
	c.settle(at.topic)
	return got.list()
}

func (o *oracle) unpause(topics []string) {
	for _, topic := range topics {
		for _, channel := range oracleChannels {
			if at := o.look(topic, channel, 0); at.paused {
				o.onBoth(func(c *nsqCluster, at target) {
					c.act("unpause", topic)
					if at.hasChannel {
						c.act("unpause", at.queue())
					}
				})(at)
			}
		}
	}
}

// finish compares all messages that are left.
func (o *oracle) finish() {
	o.unpause(o.topics)
	for _, topic := range o.topics {
		for _, channel := range oracleChannels {
			if at := o.look(topic, channel, 0); at.holders > 0 {
				o.consume(at)
			}
		}
	}
	compared := 0
	for _, bodies := range o.stock.delivered {
		compared += len(bodies.list())
	}
	o.t.Logf("compared %d deliveries", compared)
	if compared == 0 {
		o.t.Error("stock delivered nothing")
	}
}

// bodySet is a set of bodies for several goroutines.
type bodySet struct {
	mu  sync.Mutex
	all map[string]bool
}

func newBodySet() *bodySet { return &bodySet{all: map[string]bool{}} }

func (s *bodySet) add(body string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[body] = true
}

func (s *bodySet) has(body string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[body]
}

func (s *bodySet) list() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.all))
}

// await waits until the set has all of want.
func (s *bodySet) await(t *testing.T, queue string, want []string) {
	t.Helper()
	for _, body := range want {
		testkit.Wait(t, "message "+body+" of "+queue, func() bool { return s.has(body) })
	}
}
