package durable

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// groupTest has a broker that leads a replicated journal. Its topic "local" is in the node's own journal, and "small" takes one message.
type groupTest struct {
	*testBroker
	t      *testing.T
	raft   fakeGroup
	leader *fakeReplica
	puts   queue.PutGroup

	mu      sync.Mutex
	results map[string]error
}

func withGroup(t *testing.T, test func(*testing.T, *groupTest)) {
	synctest.Test(t, func(t *testing.T) {
		rules := policy.NewRules([]policy.Rule{
			{Pattern: "r*", Policy: policy.Policy{"replicas": "3"}},
			{Pattern: "memory", Policy: policy.Policy{"durability": "memory"}},
			{Pattern: "local", Policy: policy.Policy{"durability": "fsync"}},
			{Pattern: "small", Policy: policy.Policy{"durability": "fsync", "max-depth": "1"}},
		})
		g := &groupTest{t: t, results: map[string]error{}}
		g.testBroker = durableBroker(t, t.TempDir(), policy.Limits{}, func(o *queue.Options) {
			o.Policy = func(topic string) *policy.Limits { return new(rules.For(topic)) }
		})
		g.leader = g.raft.follow(t, g.testBroker)
		g.leader.lead(t, g.testBroker, true)
		for _, topic := range []string{"r1", "r2", "r3", "local", "small", "memory"} {
			g.channel(topic)
		}
		time.Sleep(time.Second) // for the last records
		test(t, g)
	})
}

func (g *groupTest) channel(topic string) *queue.Channel {
	_, c := durableChannel(g.t, g.testBroker, topic, "c")
	return c
}

// start starts the put of one message, whose body is the topic's name.
func (g *groupTest) start(topic string) bool {
	return g.puts.Start(topicOf(g.t, g.testBroker, topic), []message.Message{{Body: topic}}, func(err error) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.results[topic] = err
	})
}

func (g *groupTest) mustStart(topics ...string) {
	g.t.Helper()
	for _, topic := range topics {
		if !g.start(topic) {
			g.t.Fatalf("the batch of %s has not joined a write", topic)
		}
	}
}

func (g *groupTest) wantDelivered(topic string) {
	g.t.Helper()
	if _, got := consumeBodies(g.t, g.channel(topic), 1); !slices.Equal(got, []string{topic}) {
		g.t.Errorf("%s delivers %q", topic, got)
	}
}

func TestGroupOfPutsTakesOneWrite(t *testing.T) {
	withGroup(t, func(t *testing.T, g *groupTest) {
		_, observer := durableChannel(t, g.testBroker, "r1", "o#ephemeral")
		before := len(g.raft.entries)
		g.mustStart("r1")
		synctest.Wait() // the journal must not begin without the others
		g.mustStart("r2", "r3")
		g.puts.Wait()
		if writes := len(g.raft.entries) - before; writes != 1 {
			t.Errorf("got %d writes, want 1", writes)
		}
		for _, topic := range []string{"r1", "r2", "r3"} {
			count := g.topicStats(topicOf(t, g.testBroker, topic)).MessageCount
			if err, done := g.results[topic]; !done || err != nil || count != 1 {
				t.Errorf("%s: done is %v, with %v and %d messages", topic, done, err, count)
			}
			g.wantDelivered(topic)
		}
		if observer.Depth() != 1 {
			t.Errorf("an ephemeral channel has %d messages, want 1", observer.Depth())
		}
	})
}

func TestGroupLeavesOtherBatchesToPut(t *testing.T) {
	withGroup(t, func(t *testing.T, g *groupTest) {
		putBodies(t, topicOf(t, g.testBroker, "small"), "first")
		for topic, depth := range map[string]int64{"memory": 0, "small": 1} {
			if g.start(topic) || g.channel(topic).Depth() != depth {
				t.Errorf("the group has taken the batch of %s", topic)
			}
			topicOf(t, g.testBroker, topic).AwaitPublishers() // hangs if a lock is left
		}
	})
}

func TestSlowJournalDelaysNoOtherInAGroup(t *testing.T) {
	withGroup(t, func(t *testing.T, g *groupTest) {
		g.leader.stall.Store(int64(time.Hour))
		g.mustStart("r1", "local")
		began := time.Now()
		var waiting sync.WaitGroup
		waiting.Go(g.puts.Wait)
		topicOf(t, g.testBroker, "local").AwaitPublishers()
		if g.wantDelivered("local"); time.Since(began) >= time.Hour {
			t.Error("a message has waited for the write of another journal")
		}
		waiting.Wait()
		g.wantDelivered("r1")
	})
}

func TestFailedWriteFailsOnlyItsOwnPuts(t *testing.T) {
	withGroup(t, func(t *testing.T, g *groupTest) {
		g.raft.mu.Lock()
		g.raft.leader = nil
		g.raft.mu.Unlock()
		g.mustStart("r1", "local", "r2")
		g.puts.Wait()
		for topic, want := range map[string]error{"r1": queue.ErrNoQuorum, "r2": queue.ErrNoQuorum, "local": nil} {
			if err, done := g.results[topic]; !done || !errors.Is(err, want) {
				t.Errorf("%s: done is %v, with %v; want %v", topic, done, err, want)
			}
			topicOf(t, g.testBroker, topic).AwaitPublishers()
		}
	})
}

// Two groups that waited for each other's topics would never end.
func TestGroupDoesNotWaitForATopicThatAwaitsItsPublishers(t *testing.T) {
	withGroup(t, func(t *testing.T, g *groupTest) {
		g.mustStart("r1")
		var awaiting sync.WaitGroup
		awaiting.Go(topicOf(t, g.testBroker, "r1").AwaitPublishers)
		synctest.Wait()
		if g.start("r1") {
			t.Error("a batch has overtaken the wait for publishers")
		}
		g.puts.Wait()
		awaiting.Wait()
		g.wantDelivered("r1")
	})
}
