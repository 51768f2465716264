package durable

import (
	"cmp"
	"context"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var (
	synced     = policy.Limits{Durability: policy.Synced}
	replicated = policy.Limits{Replicas: 3}
)

// testBroker is a loaded broker with its journals, whose topics all have one policy. The topic "dead" has only its durability.
type testBroker struct {
	*queue.Broker
	js     *Journals
	mesh   fakeMesh
	limits atomic.Pointer[policy.Limits]
}

const thisNode = "00000000000000000000000000000001"

// fakeMesh has one creation stamp for all names, except the channels in copies.
type fakeMesh struct {
	created, version uint64
	deletes          map[string]uint64 // stamps, by topic or topic:channel
	copies           map[string]uint64 // creation stamps, by channel
}

func (m *fakeMesh) Node() string                { return thisNode }
func (m *fakeMesh) JoinedAt() uint64            { return 0 }
func (m *fakeMesh) PolicyVersion(string) uint64 { return m.version }

func (m *fakeMesh) MayLackChannels() bool                     { return false }
func (m *fakeMesh) MostKeptBytes() int64                      { return 0 }
func (m *fakeMesh) NoteKeeping()                              {}
func (m *fakeMesh) CreationTime(string, string) (int64, bool) { return 0, false }

func (m *fakeMesh) Created(_, channel string) uint64 { return cmp.Or(m.copies[channel], m.created) }

func (m *fakeMesh) Deleted(topic, channel string, created uint64) bool {
	return created < max(m.deletes[topic], m.deletes[topic+":"+channel])
}

func durableBroker(t *testing.T, dir string, limits policy.Limits, adapt ...func(*queue.Options)) *testBroker {
	t.Helper()
	b := loadBroker(t, dir, limits, adapt...)
	b.Enforce()
	return b
}

// loadBroker is like durableBroker, up to the moment at which a node applies its policies.
func loadBroker(t *testing.T, dir string, limits policy.Limits, adapt ...func(*queue.Options)) *testBroker {
	t.Helper()
	b := &testBroker{}
	b.limits.Store(&limits)
	o := queue.Options{
		DataPath: dir, MemQueueSize: 1 << 20, MaxMsgSize: 1 << 20, MsgTimeout: time.Minute, MaxMsgTimeout: time.Hour, MaxReqTimeout: 24 * time.Hour,
		Policy: func(topic string) *policy.Limits {
			if topic == "dead" {
				return &policy.Limits{Durability: b.limits.Load().Durability}
			}
			return b.limits.Load()
		},
	}
	o.Claims = func(topic, channel string, asked []queue.Delivery) []queue.Claim {
		if tp := b.FindTopic(topic); tp != nil && tp.FindChannel(channel) != nil {
			return tp.FindChannel(channel).Claims(asked)
		}
		return nil
	}
	for _, f := range adapt {
		f(&o)
	}
	b.Broker, b.js = NewBroker(o, Options{Mesh: &b.mesh})
	must(t, b.Load())
	var moving sync.WaitGroup
	run := NewMover(b.Broker, b.js)
	moving.Go(func() { run(t.Context()) })
	t.Cleanup(func() {
		moving.Wait()
		_ = b.Close()
	})
	return b
}

// NewMover is set by mover_test.go.
var NewMover func(*queue.Broker, *Journals) (run func(context.Context))

// holding returns the names of the journals that have a stream.
func (js *Journals) holding(stream journal.Name) (all []string) {
	for name, j := range js.opened() {
		if j.Find(stream) != nil {
			all = append(all, name)
		}
	}
	return all
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (b *testBroker) setPolicy(limits policy.Limits) {
	b.limits.Store(&limits)
	b.Enforce()
}

func (b *testBroker) setDurability(d policy.Durability) { b.setPolicy(policy.Limits{Durability: d}) }

func (b *testBroker) topicStats(tp *queue.Topic) api.Topic { return b.Stats(tp.Name(), "")[0] }

func (b *testBroker) stats(c *queue.Channel) api.Channel {
	return b.Stats(c.Topic(), c.Name())[0].Channels[0]
}

// crashedDataDir returns the data directory as a killed process leaves it, without nsqd.dat, which is written with a delay.
func crashedDataDir(t *testing.T, b *testBroker) string {
	t.Helper()
	copied := t.TempDir()
	must(t, os.CopyFS(copied, os.DirFS(b.js.dir)))
	must(t, os.Remove(copied+"/nsqd.dat"))
	must(t, b.Close())
	return copied
}

func topicOf(t *testing.T, b *testBroker, name string) *queue.Topic {
	t.Helper()
	tp, err := b.Topic(name)
	must(t, err)
	return tp
}

func durableChannel(t *testing.T, b *testBroker, topic, channel string) (*queue.Topic, *queue.Channel) {
	t.Helper()
	tp := topicOf(t, b, topic)
	c, err := tp.Channel(channel)
	must(t, err)
	return tp, c
}

func numbers(from, to int) (bodies []string) {
	for i := from; i < to; i++ {
		bodies = append(bodies, strconv.Itoa(i))
	}
	return bodies
}

// numbered returns n messages with ids from 1 on, as another node transfers them.
func numbered(n int) (batch []message.Message) {
	for i, body := range numbers(0, n) {
		batch = append(batch, message.Message{ID: message.ID(i + 1), Timestamp: 1, Body: body})
	}
	return batch
}

func putBodies(t *testing.T, tp *queue.Topic, bodies ...string) {
	t.Helper()
	var batch []message.Message
	for _, body := range bodies {
		batch = append(batch, message.Message{Body: body})
	}
	must(t, tp.Put(batch))
}

func bodiesOf(batch []message.Message) (bodies []string) {
	for _, m := range batch {
		bodies = append(bodies, m.Body)
	}
	return bodies
}

// polling is a consumer that needs no signals.
type polling struct{}

func (polling) Wake()          {}
func (polling) String() string { return "" }
func (polling) Close()         {}

func subscribe(t *testing.T, c *queue.Channel, ready int) *queue.Subscription {
	t.Helper()
	s, err := c.Subscribe(polling{}, queue.Terms{})
	must(t, err)
	s.SetReady(ready)
	return s
}

// takeBodies waits until the consumer has got n messages.
func takeBodies(t *testing.T, s *queue.Subscription, n int) []message.Message {
	t.Helper()
	got := make([]message.Message, 0, n)
	testkit.Wait(t, strconv.Itoa(n)+" messages", func() bool { got = s.Take(got); return len(got) == n })
	return got
}

func noFailure(t *testing.T) func(int, error) {
	return func(i int, err error) { t.Errorf("answer %d failed: %v", i, err) }
}

func finishAll(t *testing.T, s *queue.Subscription, got []message.Message) {
	s.Finish(message.IDs(got), noFailure(t))
}

// consumeBodies takes and finishes n messages with a new consumer, which stays.
func consumeBodies(t *testing.T, c *queue.Channel, n int) (*queue.Subscription, []string) {
	t.Helper()
	s := subscribe(t, c, n)
	got := takeBodies(t, s, n)
	finishAll(t, s, got)
	return s, bodiesOf(got)
}

// withoutClaims makes the deliveries of a journal end with its leader.
func withoutClaims(o *queue.Options) { o.Claims = nil }
