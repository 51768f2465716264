package durable

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// handOver is a journal with replicas on two brokers. The first leads it and publishes to it.
type handOver struct {
	first, second    *testBroker
	leader, follower *fakeReplica
}

func newHandOver(t *testing.T, first, second policy.Limits, adaptSecond ...func(*queue.Options)) *handOver {
	t.Helper()
	h := &handOver{first: durableBroker(t, t.TempDir(), first), second: durableBroker(t, t.TempDir(), second, adaptSecond...)}
	h.second.SetNodeID(2)
	all := &fakeGroup{}
	h.leader, h.follower = all.follow(t, h.first), all.follow(t, h.second)
	t.Cleanup(func() { _, _ = h.leader.replica.Close(), h.follower.replica.Close() })
	h.leader.lead(t, h.first, true)
	return h
}

func (h *handOver) takeOver(t *testing.T) {
	t.Helper()
	if err := h.first.js.PauseJournal(t.Context(), "group"); err != nil {
		t.Fatal(err)
	}
	h.first.js.RemoveJournal("group")
	h.follower.lead(t, h.second, false)
}

// depths lists the channels of a broker that have messages.
func depths(b *testBroker) (all []string) {
	for _, tp := range b.Stats("", "") {
		for _, c := range tp.Channels {
			if c.Depth > 0 {
				all = append(all, tp.Name+":"+c.Name)
			}
		}
	}
	return all
}

func TestDeleteCoversAJournalThatHadNoLeader(t *testing.T) {
	for name, late := range map[string]bool{"known at the takeover": false, "learnt afterwards": true} {
		t.Run(name, func(t *testing.T) {
			h := newHandOver(t, replicated, replicated)
			h.first.mesh.created, h.second.mesh.created = 5, 10
			for _, names := range [][2]string{{"orders", "keep"}, {"orders", "old"}, {"jobs", "c"}, {"earlier", "c"}} {
				tp, c := durableChannel(t, h.first, names[0], names[1])
				putBodies(t, tp, "for all channels")
				if err := c.Accept(numbered(1)); err != nil {
					t.Fatal(err)
				}
			}
			durableChannel(t, h.second, "jobs", "c") // created again
			if late {
				h.takeOver(t)
			}
			h.second.mesh.deletes = map[string]uint64{"orders:old": 9, "jobs": 9, "earlier": 4}
			if !late {
				h.takeOver(t)
			}
			for _, tp := range h.second.Topics() {
				Of(tp).RemoveDeleted()
			}
			if got := depths(h.second); !slices.Equal(got, []string{"earlier:c", "orders:keep"}) {
				t.Errorf("%q have messages, want only the two that no delete covers", got)
			}
			if _, got := consumeBodies(t, h.second.FindTopic("orders").FindChannel("keep"), 3); len(got) != 3 {
				t.Errorf("the remaining channel delivers %q", got)
			}
			if !late && h.second.FindTopic("orders").FindChannel("old") != nil {
				t.Error("the deleted channel is back")
			}
		})
	}
}

func TestDeletesOfAChannelThatIsOlderThanItsTopic(t *testing.T) {
	for name, c := range map[string]struct {
		deletes map[string]uint64
		stays   bool
	}{
		"one that spares the topic spares the channel": {map[string]uint64{"orders": 7}, true},
		"one of the channel removes it":                {map[string]uint64{"orders:copy": 7}, false},
		"also after one that has spared it":            {map[string]uint64{"orders": 7, "orders:copy": 11}, false},
		"a later one of the topic removes it":          {map[string]uint64{"orders": 11}, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHandOver(t, replicated, replicated)
			h.first.mesh.created, h.first.mesh.copies = 10, map[string]uint64{"copy": 5}
			tp, channel := durableChannel(t, h.first, "orders", "copy")
			putBodies(t, tp, "for all channels")
			must(t, channel.Accept(numbered(1)))
			want := h.first.stats(channel).Depth
			h.second.mesh.created, h.second.mesh.deletes = 20, c.deletes
			h.takeOver(t)
			tp = h.second.FindTopic("orders")
			if stays := tp != nil && tp.FindChannel("copy") != nil; stays != c.stays {
				t.Fatalf("the channel exists: %t, want %t", stays, c.stays)
			}
			if c.stays {
				if got := h.second.stats(tp.FindChannel("copy")).Depth; got != want {
					t.Errorf("the channel has %d messages, want %d", got, want)
				}
			}
		})
	}
}

func TestTakeoverIgnoresTheLimitsOfNames(t *testing.T) {
	h := newHandOver(t, replicated, replicated, func(o *queue.Options) { o.MaxTopics, o.MaxTopicChannels = 1, 1 })
	topicOf(t, h.second, "own")
	tp, _ := durableChannel(t, h.first, "orders", "a")
	durableChannel(t, h.first, "orders", "b")
	putBodies(t, tp, "1")
	h.takeOver(t)
	if got := depths(h.second); !slices.Equal(got, []string{"orders:a", "orders:b"}) {
		t.Errorf("%q have messages, want both channels", got)
	}
}

func TestTakeoverIsNoReasonToDropOrRefuse(t *testing.T) {
	for name, dropOldest := range map[string]bool{"refuse": false, "drop-oldest": true} {
		t.Run(name, func(t *testing.T) {
			limits := policy.Limits{Replicas: 3, MaxDepth: 4, DropOldest: dropOldest}
			h := newHandOver(t, limits, limits)
			own := (&fakeGroup{}).follow(t, h.second)
			own.all.leader = own
			j, err := own.replica.Lead(t.Context())
			if err = errors.Join(err, h.second.js.AddJournal("own", j, 3, true)); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = own.replica.Close() })
			h.second.js.PublishTo(map[int]string{3: "own"})
			theirs, _ := durableChannel(t, h.first, "orders", "billing")
			tp, c := durableChannel(t, h.second, "orders", "billing")
			putBodies(t, theirs, "a", "b", "c")
			putBodies(t, tp, "1", "2", "3")
			h.takeOver(t)
			putBodies(t, tp, "4")
			want := []string{"a", "b", "c", "2", "3", "4", "5"}
			if err := tp.Put([]message.Message{{Body: "5"}}); errors.Is(err, queue.ErrFull) != !dropOldest {
				t.Errorf("a fifth message of this node got %v", err)
			} else if err != nil {
				want = []string{"a", "b", "c", "1", "2", "3", "4"}
			}
			if _, got := consumeBodies(t, c, 7); !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestOnlyACertainPolicyEndsARetention(t *testing.T) {
	retaining := policy.Limits{Replicas: 3, Retain: time.Hour}
	private := policy.Limits{Replicas: 3, Retain: time.Hour, RetainFromFile: true}
	for name, tc := range map[string]struct {
		first, second policy.Limits
		version       uint64 // of the second; the first has 5
		kept          bool
	}{
		"a later change in the mesh":       {retaining, replicated, 6, false},
		"a stale policy":                   {retaining, replicated, 4, true},
		"the config file of the first":     {private, replicated, 6, true},
		"a shorter one of the second only": {retaining, policy.Limits{Replicas: 3, RetainBytes: 1, RetainFromFile: true}, 5, true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHandOver(t, tc.first, tc.second)
			h.first.mesh.version, h.second.mesh.version = 5, tc.version
			tp, c := durableChannel(t, h.first, "orders", "billing")
			putBodies(t, tp, "1")
			consumeBodies(t, c, 1)
			h.takeOver(t)
			if r := Of(h.second.FindTopic("orders")).streams()[0].stored.Recorded(); (r.Age == time.Hour) != tc.kept {
				t.Errorf("the journal has the retention %+v, want the first one kept: %v", r, tc.kept)
			}
		})
	}
}

func TestALimitOfAnEarlierReleaseIsSharedOnlyAfterAChange(t *testing.T) {
	limits := policy.Limits{Replicas: 3, RetainBytes: 1000}
	h := newHandOver(t, limits, limits)
	tp, _ := durableChannel(t, h.first, "orders", "billing")
	stored := Of(tp).streams()[0].stored
	if !stored.Recorded().Shared {
		t.Error("a new limit is not shared")
	}
	stored.Retain(journal.Retention{Bytes: limits.RetainBytes})
	for _, bytes := range []int64{1000, 2000} {
		h.first.setPolicy(policy.Limits{Replicas: 3, RetainBytes: bytes, Retain: time.Hour})
		if r := stored.Recorded(); r.Age != time.Hour || r.Shared != (bytes != limits.RetainBytes) {
			t.Errorf("with %d bytes the journal has %+v", bytes, r)
		}
	}
}

func TestPolicyReachesManyChannelsWithFewWrites(t *testing.T) {
	b := durableBroker(t, t.TempDir(), replicated)
	for _, name := range numbers(0, 200) {
		durableChannel(t, b, "orders", name)
	}
	leader := (&fakeGroup{}).follow(t, b)
	leader.lead(t, b, true)
	t.Cleanup(func() { _ = leader.replica.Close() })
	leader.all.mu.Lock()
	defer leader.all.mu.Unlock()
	if n := len(leader.all.entries); n > 100 {
		t.Errorf("%d writes for 200 channels", n)
	}
}

// A journal whose owner has left can be vacated in the moment between its takeover and the topic's next Open. Until
// then, the topic's publishes would go to the node's own journal.
func TestLogStaysInItsHomeDuringATakeover(t *testing.T) {
	homed := limitsOf(t, "replicas=3 key=topic")
	homed.Home = policy.Home{Replicas: 3, ID: "group"}
	h := newHandOver(t, homed, homed)
	h.first.js.PublishTo(nil, "group")
	tp, _ := durableChannel(t, h.first, "orders", "c")
	putBodies(t, tp, "first of its key")
	h.first.js.RemoveJournal("group")

	own, err := new(fakeGroup).follow(t, h.second).becomeLeader(t)
	must(t, err)
	must(t, h.second.js.AddJournal("own", own, 3, true))
	h.second.js.PublishTo(map[int]string{3: "own"})
	tp, _ = durableChannel(t, h.second, "orders", "c")

	home, err := h.follower.becomeLeader(t)
	must(t, err)
	h.second.js.add("group", home, 3, false)
	h.second.js.Vacate("group")
	logs := Of(tp).Logs()
	if !slices.ContainsFunc(logs, Log.Movable) || slices.ContainsFunc(logs, Log.Misplaced) {
		t.Error("the topic's messages must be in its home, and stay there")
	}
}
