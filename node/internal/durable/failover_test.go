package durable

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// fakeGroup stands for a raft group of some nodes: all have an entry when the leader's Append returns.
type fakeGroup struct {
	mu      sync.Mutex
	entries [][]byte
	members []*fakeReplica
	leader  *fakeReplica
}

type fakeReplica struct {
	all     *fakeGroup
	replica *journal.Replica
	files   *wal.Store
	applied int
	doubts  atomic.Bool  // no majority has answered lately
	stall   atomic.Int64 // how long its next write takes
}

var errNotLeader = errors.New("not the leader")

func (a *fakeReplica) Append(entry []byte) (uint64, error) {
	time.Sleep(time.Duration(a.stall.Swap(0)))
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	if a.all.leader != a {
		return 0, errNotLeader
	}
	a.all.entries = append(a.all.entries, bytes.Clone(entry))
	for _, m := range a.all.members {
		if err := m.apply(); err != nil {
			return 0, err
		}
	}
	return uint64(len(a.all.entries)), nil
}

func (a *fakeReplica) apply() error {
	for a.applied < len(a.all.entries) {
		a.applied++
		entry := bytes.Clone(a.all.entries[a.applied-1])
		index, err := a.files.Append(entry)
		if err == nil {
			err = a.replica.Apply(index, entry)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *fakeReplica) CatchUp(context.Context) error               { return nil }
func (a *fakeReplica) Confirmed() bool                             { return !a.doubts.Load() }
func (a *fakeReplica) Save() error                                 { return nil }
func (a *fakeReplica) Others() []string                            { return nil }
func (a *fakeReplica) Fetch(string, []byte) (io.ReadCloser, error) { return nil, io.EOF }
func (a *fakeReplica) Close() error                                { return nil }

// follow opens a node's replica, which has everything when it returns.
func (all *fakeGroup) follow(t *testing.T, b *testBroker) *fakeReplica {
	t.Helper()
	a := &fakeReplica{all: all}
	_, err := journal.OpenReplica(journal.ReplicaOptions{
		Options: journal.Options{Dir: t.TempDir(), Lazy: true, Log: b.js.log},
		Member: func(r *journal.Replica, files *wal.Store) (journal.Member, error) {
			a.replica, a.files = r, files
			return a, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.replica.Close() })
	all.mu.Lock()
	defer all.mu.Unlock()
	if err := a.apply(); err != nil {
		t.Fatal(err)
	}
	all.members = append(all.members, a)
	return a
}

func (a *fakeReplica) becomeLeader(t *testing.T) (*journal.Journal, error) {
	a.all.mu.Lock()
	a.all.leader = a
	a.all.mu.Unlock()
	return a.replica.Lead(t.Context())
}

// lead makes a member the leader and gives its journal to its broker.
func (a *fakeReplica) lead(t *testing.T, b *testBroker, own bool) {
	t.Helper()
	j, err := a.becomeLeader(t)
	if err == nil {
		err = b.js.AddJournal("group", j, 3, own)
	}
	if err != nil {
		t.Fatal(err)
	}
	if own {
		b.js.PublishTo(map[int]string{3: "group"})
	}
}

// takeoverConsumer is a consumer of one node. It answers some messages and keeps others.
type takeoverConsumer struct {
	*queue.Subscription
	held []message.Message
}

// TestTakeoversWithConsumers moves a replicated journal between two nodes at random, planned or by a crash, while it is published
// to and consumers on both nodes are connected to the channel, which has messages of its own as well. No message is lost. One that
// was finished is redelivered only after a crash, and not if the journal had recorded the FIN.
func TestTakeoversWithConsumers(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runTakeovers(t, rand.New(rand.NewPCG(seed, 3))) })
	}
}

func runTakeovers(t *testing.T, rnd *rand.Rand) {
	brokers := []*testBroker{
		durableBroker(t, t.TempDir(), policy.Limits{Replicas: 3}, withoutClaims), // the owner
		durableBroker(t, t.TempDir(), policy.Limits{}, withoutClaims),            // where the topic has ordinary messages
	}
	all := &fakeGroup{}
	members := []*fakeReplica{all.follow(t, brokers[0]), all.follow(t, brokers[1])}
	members[0].lead(t, brokers[0], true)
	leader := 0
	var topics []*queue.Topic
	var customers []*takeoverConsumer
	for i, b := range brokers {
		b.SetNodeID(int64(i))
		topic, channel := durableChannel(t, b, "orders", "billing")
		s := subscribe(t, channel, 0)
		topics, customers = append(topics, topic), append(customers, &takeoverConsumer{Subscription: s})
	}
	waiting := map[string]bool{}  // acknowledged and not finished
	finished := map[string]bool{} // and the journal has recorded it
	var lately []string           // finished since the journal wrote something
	sent := 0
	take := func(node int) {
		c := customers[node]
		got := c.Take(make([]message.Message, 0, 50))
		for _, m := range got {
			if finished[m.Body] {
				t.Fatalf("%s was redelivered after it was finished", m.Body)
			}
			for _, h := range c.held {
				if h.ID == m.ID {
					t.Fatalf("%s was delivered twice", m.Body)
				}
			}
		}
		c.held = append(c.held, got...)
	}
	answer := func(node, part int) {
		c := customers[node]
		var kept []message.Message
		for _, m := range c.held {
			switch rnd.IntN(part) {
			case 0:
				done := true
				c.Finish([]message.ID{m.ID}, func(int, error) { done = false })
				if done {
					delete(waiting, m.Body)
					lately = append(lately, m.Body)
				}
			case 1:
				c.Requeue([]message.ID{m.ID}, []time.Duration{time.Duration(rnd.IntN(2)) * time.Millisecond}, func(int, error) {})
			default:
				kept = append(kept, m)
			}
		}
		c.held = kept
	}
	noted := func() {
		for _, body := range lately {
			finished[body] = true
		}
		lately = nil
	}
	journaled := map[string]bool{} // those of the replicated journal
	moved := func() {
		c := customers[leader]
		c.held = slices.DeleteFunc(c.held, func(m message.Message) bool { return journaled[m.Body] })
		leader = moveJournal(t, all, members, brokers, leader)
	}
	for range 200 {
		node := rnd.IntN(2)
		switch r := rnd.IntN(10); {
		case r < 4:
			bodies := make([]string, 1+rnd.IntN(5))
			for i := range bodies {
				sent++
				bodies[i] = fmt.Sprint("message ", sent)
			}
			if node == 0 && leader == 1 {
				batch := make([]message.Message, len(bodies))
				if err := topics[0].Put(batch); err == nil {
					t.Fatal("a node without its journal takes messages for it")
				}
				continue
			}
			putBodies(t, topics[node], bodies...)
			if node == leader && node == 0 {
				noted()
			}
			for _, body := range bodies {
				waiting[body], journaled[body] = true, node == 0
			}
		case r < 7:
			customers[node].SetReady(rnd.IntN(100))
			time.Sleep(time.Duration(rnd.IntN(200)) * time.Microsecond)
			take(node)
		case r < 9:
			answer(node, 3)
		case rnd.IntN(3) == 0: // planned
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			for len(customers[leader].held) > 0 {
				answer(leader, 1)
				take(leader)
			}
			customers[leader].SetReady(0)
			take(leader)
			answer(leader, 1)
			if err := brokers[leader].js.PauseJournal(ctx, "group"); err != nil {
				t.Fatal(err)
			}
			cancel()
			noted()
			moved()
		default:
			lately = nil // the dead leader may have recorded them or not
			moved()
		}
	}
	end := time.Now().Add(time.Minute)
	for len(waiting) > 0 {
		for node, c := range customers {
			c.SetReady(100)
			take(node)
			answer(node, 1)
		}
		if time.Now().After(end) {
			t.Fatalf("%d messages are lost: %v", len(waiting), slices.Sorted(maps.Keys(waiting)))
		}
		time.Sleep(100 * time.Microsecond)
	}
}

// A node that stops gives its journal away even if a consumer keeps a message. Only that message may be redelivered.
func TestPauseThatTimesOutRecordsEarlierFinishes(t *testing.T) {
	brokers := []*testBroker{durableBroker(t, t.TempDir(), policy.Limits{Replicas: 3}), durableBroker(t, t.TempDir(), policy.Limits{})}
	all := &fakeGroup{}
	members := []*fakeReplica{all.follow(t, brokers[0]), all.follow(t, brokers[1])}
	members[0].lead(t, brokers[0], true)
	topic, channel := durableChannel(t, brokers[0], "orders", "billing")
	putBodies(t, topic, "finished", "kept")
	s := subscribe(t, channel, 2)
	s.Finish([]message.ID{takeBodies(t, s, 2)[0].ID}, noFailure(t))

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := brokers[0].js.PauseJournal(ctx, "group"); !errors.Is(err, context.Canceled) {
		t.Fatalf("PauseJournal returned %v with a message in flight, want context.Canceled", err)
	}
	moveJournal(t, all, members, brokers, 0)
	_, channel = durableChannel(t, brokers[1], "orders", "billing")
	s = subscribe(t, channel, 1)
	if got := takeBodies(t, s, 1)[0].Body; got != "kept" {
		t.Errorf("the next leader delivered %q, want the message that was in flight", got)
	}
}

// moveJournal gives the journal to the other node. The one that had it follows with a new replica.
func moveJournal(t *testing.T, all *fakeGroup, members []*fakeReplica, brokers []*testBroker, from int) int {
	t.Helper()
	to := 1 - from
	all.mu.Lock()
	all.leader = members[to]
	all.members = slices.DeleteFunc(all.members, func(m *fakeReplica) bool { return m == members[from] })
	all.mu.Unlock()
	brokers[from].js.RemoveJournal("group")
	if err := members[from].replica.Close(); err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	members[to].lead(t, brokers[to], to == 0)
	members[from] = all.follow(t, brokers[from])
	return to
}

// TestPublishesMoveBetweenJournals lets a node publish to one of its journals and then to the other. The one that no longer grows is
// delivered first.
func TestPublishesMoveBetweenJournals(t *testing.T) {
	b := durableBroker(t, t.TempDir(), policy.Limits{Replicas: 3})
	topic, channel := durableChannel(t, b, "orders", "billing")
	for _, id := range []string{"first", "second"} {
		a := (&fakeGroup{}).follow(t, b)
		a.all.leader = a
		j, err := a.replica.Lead(t.Context())
		if err == nil {
			err = b.js.AddJournal(id, j, 3, true)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = a.replica.Close() })
	}
	if err := topic.Put([]message.Message{{Body: "refused"}}); !errors.Is(err, queue.ErrNoQuorum) {
		t.Fatalf("got %v while no journal takes publishes, want ErrNoQuorum", err)
	}
	for _, id := range []string{"second", "first"} {
		b.js.PublishTo(map[int]string{3: id})
		if err := topic.Put([]message.Message{{Body: id}}); err != nil {
			t.Fatal(err)
		}
	}
	if _, got := consumeBodies(t, channel, 2); !slices.Equal(got, []string{"second", "first"}) {
		t.Errorf("the channel delivers %q, want the message of the former journal first", got)
	}
}

func TestLeaderInDoubtDeliversNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), policy.Limits{Replicas: 3})
		topic, channel := durableChannel(t, b, "orders", "billing")
		a := (&fakeGroup{}).follow(t, b)
		a.lead(t, b, true)
		defer a.replica.Close()
		s := subscribe(t, channel, 10)
		putBodies(t, topic, "in memory")
		synctest.Wait()
		a.doubts.Store(true)
		putBodies(t, topic, "in the journal")
		for range 10 {
			if got := s.Take(make([]message.Message, 0, 10)); len(got) > 0 {
				t.Fatalf("got %q while another node may lead", got[0].Body)
			}
			time.Sleep(100 * time.Millisecond)
		}
		a.doubts.Store(false)
		for i, m := range takeBodies(t, s, 2) {
			if want := []string{"in memory", "in the journal"}[i]; m.Body != want || m.Attempts != 1 {
				t.Errorf("got %q with %d attempts, want %q with 1", m.Body, m.Attempts, want)
			}
		}
	})
}

func TestMessagesOfOneChannelSurviveATakeover(t *testing.T) {
	for name, known := range map[string]bool{"the next leader has the channel": true, "it does not": false} {
		t.Run(name, func(t *testing.T) {
			all := &fakeGroup{}
			first, second := durableBroker(t, t.TempDir(), policy.Limits{Replicas: 3}), durableBroker(t, t.TempDir(), policy.Limits{Replicas: 3})
			leader, follower := all.follow(t, first), all.follow(t, second)
			t.Cleanup(func() { _, _ = leader.replica.Close(), follower.replica.Close() })
			leader.lead(t, first, true)
			if known {
				durableChannel(t, second, "orders", "billing")
			}
			_, c := durableChannel(t, first, "orders", "billing")
			if err := c.Accept(numbered(3)); err != nil {
				t.Fatal(err)
			}
			first.js.RemoveJournal("group")
			follower.lead(t, second, false)
			second.Enforce() // must not open it twice
			if n := second.FindTopic("orders").FindChannel("billing").Depth(); n != 3 {
				t.Errorf("the next leader has %d messages, want 3", n)
			}
		})
	}
}

func TestADeleteOnOneNodeSparesJournalsThatItHasTakenOver(t *testing.T) {
	for name, remove := range map[string]func(*testBroker) error{
		"topic":   func(b *testBroker) error { return b.DeleteTopic("orders") },
		"channel": func(b *testBroker) error { return b.FindTopic("orders").DeleteChannel("billing") },
	} {
		t.Run(name, func(t *testing.T) {
			owner, heir := durableBroker(t, t.TempDir(), policy.Limits{Replicas: 3}), durableBroker(t, t.TempDir(), policy.Limits{})
			heir.SetNodeID(1)
			all := &fakeGroup{}
			first, second := all.follow(t, owner), all.follow(t, heir)
			first.lead(t, owner, true)
			theirs, _ := durableChannel(t, owner, "orders", "billing")
			putBodies(t, theirs, "of the owner")
			owner.js.RemoveJournal("group")
			topic, _ := durableChannel(t, heir, "orders", "billing")
			putBodies(t, topic, "of the heir")
			second.lead(t, heir, false)

			reopen := Of(topic).LeaveTakenOver()
			must(t, remove(heir))
			must(t, reopen())

			channel := heir.FindTopic("orders").FindChannel("billing")
			if depth := heir.stats(channel).Depth; depth != 1 {
				t.Fatalf("%d messages are left, want 1", depth)
			}
			if _, got := consumeBodies(t, channel, 1); got[0] != "of the owner" {
				t.Errorf("got %q", got)
			}
		})
	}
}

func TestReplayLeavesAPausedJournalHalted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newHandOver(t, replicated, replicated).first
		tp, c := durableChannel(t, b, "orders", "billing")
		must(t, b.js.PauseJournal(t.Context(), "group"))
		_, _, err := Of(tp).Replay(c, journal.Point{End: true}, SkipWaiting)
		must(t, err)
		putBodies(t, tp, "a")
		if read, err := cursorsOf(c)[0].Take(1); len(read) > 0 || err != nil {
			t.Fatalf("the paused cursor has read %d messages (%v)", len(read), err)
		}
		b.js.ResumeJournal("group")
		wantNow(t, subscribe(t, c, 1), "a")
	})
}

func TestPausedJournalDeliversNoRequeuedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newHandOver(t, replicated, replicated).first
		tp, c := durableChannel(t, b, "orders", "billing")
		putBodies(t, tp, "a")
		s := subscribe(t, c, 1)
		held := wantNow(t, s, "a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := b.js.PauseJournal(ctx, "group"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want a timeout while the message is in flight", err)
		}
		s.Requeue(message.IDs(held), []time.Duration{0}, noFailure(t))
		wantNow(t, s)
		b.js.ResumeJournal("group")
		if again := wantNow(t, s, "a"); again[0].Attempts != 2 {
			t.Errorf("got attempt %d, want 2", again[0].Attempts)
		}
	})
}

func TestFormerLeaderCountsNoMessagesOfAHiddenPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := policy.Limits{Replicas: 3}
		h := newHandOver(t, limits, limits)
		tp, _ := durableChannel(t, h.first, "orders", "billing")
		putBodies(t, tp, "a")
		part, err := h.first.js.Part("group", "orders")
		must(t, err)
		part.Hide()
		part.SetNote(Hidden, "leaving")
		must(t, part.Sync())
		durableChannel(t, h.second, "orders", "billing")
		h.takeOver(t)
		if got := depths(h.second); len(got) != 1 {
			t.Fatalf("the leader counts %q, want the hidden message", got)
		}
		h.second.js.RemoveJournal("group")
		if got := depths(h.second); len(got) != 0 {
			t.Errorf("the former leader counts %q", got)
		}
	})
}
