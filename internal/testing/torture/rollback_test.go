package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

const (
	backlogSize = 24 // messages in each state, and the number of keys
	longDelay   = 50 * time.Minute

	// The queues get a quarter of this memory, so backlogSize delayed messages with this padding overflow to disk.
	smallMemory  = "GOMEMLIMIT=80MiB"
	largePadding = 1_000_000
)

// Traffic leaves little on the disks, and a replica that cannot be read is replaced from other nodes. So here messages
// wait in every state, and all nodes change their release at once.
func TestReleasesReadEachOthersBacklogsAndJobs(t *testing.T) {
	last := lastRelease(t)
	t.Parallel()
	for name, killed := range map[string]bool{"after a stop": false, "after a kill": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := startMesh(t, last, 3, smallMemory)
			calendars := newCalendars(t, nodes[0])
			round := func(work func()) {
				for _, c := range calendars {
					c.change()
				}
				work() // while the ticks become due
				for _, c := range calendars {
					c.check()
				}
			}
			var released, todays []*backlog
			round(func() { released = storeBacklogs(t, nodes, "old", killed) })

			t.Log("going forward")
			restartAll(t, nodes, *current, killed)
			round(func() {
				for _, b := range released {
					b.check()
				}
				todays = storeBacklogs(t, nodes, "new", killed)
			})

			t.Log("going back")
			restartAll(t, nodes, last, killed)
			round(func() {
				for _, b := range todays {
					b.check()
				}
			})

			t.Log("going forward again")
			restartAll(t, nodes, *current, killed)
			round(func() {
				for _, b := range slices.Concat(released, todays) {
					b.awaitDeferred("scheduled")
				}
			})
		})
	}
}

// restartAll ends all nodes, and starts them with another program.
func restartAll(t *testing.T, nodes []*node, program string, kill bool) {
	t.Helper()
	for _, n := range nodes {
		if kill {
			n.kill()
		} else if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		n.other = program
		if err := n.launch(); err != nil {
			t.Fatal(err)
		}
	}
	shows("mesh --check --expect=3 --wait=30s", "").mustRun(t, *current, t.TempDir(), nodes[0].where())
}

// A backlog is a set of topics with one kind of storage. Each has the channel "workers".
//
//	PREFIX.scheduled  has deferred publishes
//	PREFIX.retried    has a retry for each key, and a message that waits behind it
//	PREFIX.failed     has given its messages up, to PREFIX.dead
type backlog struct {
	t              *testing.T
	nodes          []*node
	prefix, policy string
	padding        int  // of delayed messages
	keyed          bool // and de-duplicated
	killed         bool // the nodes may forget the last answers of consumers
}

type backlogMessage struct {
	ID      int    `json:"id"`
	Key     int    `json:"key"`
	Padding string `json:"padding,omitempty"`
}

// storeBacklogs fills a backlog for each kind of storage, and returns those that must survive.
func storeBacklogs(t *testing.T, nodes []*node, name string, killed bool) []*backlog {
	all := []*backlog{
		{prefix: "memory", policy: "durability=memory", padding: largePadding}, // first, so that the others lack memory
		{prefix: "fsync", policy: "durability=fsync"},
		{prefix: "replicas", policy: "replicas=3 retain=1h"},
		{prefix: "keys", policy: "replicas=3 key=/key dedupe=/id dedupe-window=1h", keyed: true},
	}
	for _, b := range all {
		b.t, b.nodes, b.prefix, b.killed = t, nodes, name+"."+b.prefix, killed
		b.store()
	}
	if killed {
		return all[1:]
	}
	return all
}

func (b *backlog) store() {
	b.run("policy set PREFIX.* --yes " + b.policy)
	b.run("policy change PREFIX.failed --yes max-attempts=1 dead-letter-topic=PREFIX.dead")
	for _, topic := range []string{"scheduled", "retried", "failed"} {
		b.run("channel create PREFIX." + topic + "/workers")
	}
	b.await("mesh --check --expect=3 --wait=30s", "")

	b.publish("scheduled", 0, b.padding, longDelay)
	b.awaitDeferred("scheduled")

	b.publish("retried", 0, b.padding, 0)
	b.consume("retried", backlogSize, fmt.Sprintf("REQ %%s %d", longDelay.Milliseconds()))
	b.awaitDeferred("retried")
	b.publish("retried", backlogSize, 0, 0)

	b.publish("failed", 0, 0, 0)
	b.consume("failed", backlogSize, "REQ %s 0 error no such account")
	b.awaitDeadLetters()
}

// check finds all messages in the state in which store has left them, and consumes all but the scheduled ones.
func (b *backlog) check() {
	if b.keyed {
		b.publish("scheduled", 0, 0, longDelay) // duplicates, which must add nothing
	}
	b.awaitDeferred("scheduled")

	if !b.killed {
		b.awaitDeferred("retried")
	}
	b.retryAll()
	b.consume("retried", 2*backlogSize, "FIN %s")

	b.awaitDeadLetters()
	// Soon after a start, a journal may return to its owner while the command runs, which then asks for another try.
	b.await("dead-letter send-back PREFIX.failed --all --yes", "")
	b.consume("failed", backlogSize, "FIN %s")
}

// run runs a command once, and await repeats one until it succeeds and prints a pattern.
func (b *backlog) run(args string)           { b.invoke(invocation{args: args}) }
func (b *backlog) await(args, prints string) { b.invoke(shows(args, prints)) }

func (b *backlog) invoke(c invocation) {
	n := b.nodes[0]
	c.args = strings.ReplaceAll(c.args, "PREFIX", b.prefix)
	c.mustRun(b.t, cmp.Or(n.other, n.bin), n.cfg.dir, n.where())
}

// publish publishes a message for each key, with ids from first on.
func (b *backlog) publish(topic string, first, padding int, delay time.Duration) {
	b.t.Helper()
	c := testkit.Dial(b.t, b.nodes[0].where().tcp)
	defer c.Close()
	for key := range backlogSize {
		body, _ := json.Marshal(backlogMessage{first + key, key, strings.Repeat("x", padding)})
		nsq.DeferredPublish(b.prefix+"."+topic, delay, body).WriteTo(c.Out)
		if answer := c.Answer(); answer != "OK" {
			b.t.Fatalf("publish to %s.%s: %s", b.prefix, topic, answer)
		}
	}
}

// consume answers messages until it has had count different ones. answer is a format for a message's id.
func (b *backlog) consume(topic string, count int, answer string) {
	b.t.Helper()
	topic = b.prefix + "." + topic
	c := testkit.Dial(b.t, b.nodes[0].where().tcp)
	defer c.Close()
	identify, _ := nsq.Identify(map[string]any{"feature_negotiation": true, "report_retries": true, "msg_timeout": 20_000})
	identify.WriteTo(c.Out)
	c.Sendf("SUB %s workers\nRDY %d\n", topic, backlogSize)
	for seen := map[int]bool{}; ; {
		kind, data, err := c.Frame()
		switch {
		case err != nil || int32(kind) == nsq.FrameTypeError:
			b.t.Fatalf("%s after %d of %d messages: %v %s", topic, len(seen), count, err, data)
		case data == "CLOSE_WAIT":
			return
		case int32(kind) != nsq.FrameTypeMessage || len(seen) == count:
			continue
		}
		m, got := testkit.ParseMessage(data), backlogMessage{}
		switch err := json.Unmarshal([]byte(m.Body), &got); {
		case err != nil || got.ID >= count:
			b.t.Fatalf("%s has the unknown message %.100q", topic, m.Body)
		case seen[got.ID] && !b.killed:
			b.t.Fatalf("%s has delivered message %d twice", topic, got.ID)
		case b.keyed && got.ID >= backlogSize && !seen[got.ID-backlogSize]:
			b.t.Fatalf("%s has delivered message %d before the first of its key", topic, got.ID)
		}
		c.Sendf(answer+"\n", m.ID)
		if seen[got.ID] = true; len(seen) == count {
			c.Send("CLS\n")
		}
	}
}

// awaitDeferred waits until a topic's channel has backlogSize deferred messages in the whole mesh.
func (b *backlog) awaitDeferred(topic string) {
	b.t.Helper()
	testkit.Retry(b.t, func() error {
		_, deferred, err := b.count(topic)
		if err == nil && deferred != backlogSize {
			return fmt.Errorf("%s.%s has %d deferred messages, want %d", b.prefix, topic, deferred, backlogSize)
		}
		return err
	})
}

// retryAll runs channel retry until it succeeds once, which must leave all messages of PREFIX.retried waiting.
func (b *backlog) retryAll() {
	b.t.Helper()
	b.await("channel retry PREFIX.retried/workers", "")
	testkit.Retry(b.t, func() error {
		waiting, deferred, err := b.count("retried")
		if err == nil && (waiting < 2*backlogSize || deferred > 0) {
			return fmt.Errorf("%s.retried has %d waiting and %d deferred messages after a retry", b.prefix, waiting, deferred)
		}
		return err
	})
}

// count returns how many waiting and deferred messages a topic's channel has in the whole mesh.
func (b *backlog) count(topic string) (waiting, deferred int64, _ error) {
	for _, n := range b.nodes {
		var stats api.Stats
		if err := get(b.t.Context(), "http://"+n.where().http+"/stats?format=json&topic="+b.prefix+"."+topic, &stats); err != nil {
			return 0, 0, err
		}
		for _, t := range stats.Topics {
			for _, c := range t.Channels {
				waiting, deferred = waiting+c.Depth, deferred+c.Deferred
			}
		}
	}
	return waiting, deferred, nil
}

// awaitDeadLetters waits until all dead letters are listed with their origin and error.
func (b *backlog) awaitDeadLetters() {
	b.await("dead-letter list PREFIX.dead", fmt.Sprintf(`(.*failed/workers.*no such account\n){%d}`, backlogSize))
}
