package queue

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestStatsFilters(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	for _, name := range []string{"b", "a", "lonely"} {
		topic := topicOf(t, b, name)
		if name != "lonely" {
			channelOf(t, topic, "y")
			channelOf(t, topic, "only-"+name)
		}
	}
	for name, c := range map[string]struct {
		topic, channel string
		want           []string // "topic/channel", or "topic/" for one without
	}{
		"all":                        {"", "", []string{"a/only-a", "a/y", "b/only-b", "b/y", "lonely/"}},
		"one topic":                  {"b", "", []string{"b/only-b", "b/y"}},
		"a channel of several":       {"", "y", []string{"a/y", "b/y"}},
		"a channel of one":           {"", "only-a", []string{"a/only-a"}},
		"both":                       {"a", "y", []string{"a/y"}},
		"a channel that is not here": {"a", "only-b", []string{}},
		"an unknown channel":         {"", "z", []string{}},
		"an unknown topic":           {"z", "", nil},
	} {
		t.Run(name, func(t *testing.T) {
			stats := b.Stats(c.topic, c.channel)
			var got []string
			if stats != nil {
				got = []string{}
			}
			for _, s := range stats {
				for _, channel := range s.Channels {
					got = append(got, s.Name+"/"+channel.Name)
				}
				if s.Channels == nil {
					t.Error("channels are nil")
				}
				if len(s.Channels) == 0 {
					got = append(got, s.Name+"/")
				}
			}
			if !slices.Equal(got, c.want) || (got == nil) != (c.want == nil) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// TestStatsDoNotWaitForTheDisk: neither a topic's nor a channel's counters are behind a lock that is held during an fsync.
func TestStatsDoNotWaitForTheDisk(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 1
	reached, proceed := slowDisk(o)
	b := loadBroker(t, o)
	topic := topicOf(t, b, "t")
	channelOf(t, topic, "c")
	topic.Pause(true)
	publish(t, topic, "x")
	blocked := make(chan error)
	go func() { blocked <- topic.Put(bodies(0, "y")) }()
	<-reached
	done := make(chan []api.Topic)
	go func() { done <- b.Stats("", "") }()
	select {
	case s := <-done:
		if s[0].Depth != 1 {
			t.Errorf("got %+v", s)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("Stats blocked for 10 s")
	}
	proceed()
	if err := <-blocked; err != nil {
		t.Error(err)
	}
}

func TestMovedReportsChangedTopics(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	for _, name := range []string{"rests", "moves"} {
		channelOf(t, topicOf(t, b, name), "c")
	}
	topic := b.FindTopic("moves")
	marks := Marks{}
	for _, c := range []struct {
		what        string
		do          func()
		moved, gone []string
	}{
		{"the first look", func() {}, []string{"moves", "rests"}, nil},
		{"rest", func() {}, nil, nil},
		{"a publish", func() { publish(t, topic, "1") }, []string{"moves"}, nil},
		{"rest after it", func() {}, nil, nil},
		{"a message that is taken and comes back", func() {
			s, _ := subscribe(t, topic.FindChannel("c"), 1, Terms{})
			take(s)
			s.Close()
		}, []string{"moves"}, nil},
		{"another channel of the same name", func() {
			if err := topic.DeleteChannel("c"); err != nil {
				t.Fatal(err)
			}
			channelOf(t, topic, "c")
		}, []string{"moves"}, nil},
		{"another topic in the place of one", func() {
			if err := b.DeleteTopic("rests"); err != nil {
				t.Fatal(err)
			}
			topicOf(t, b, "new")
		}, []string{"new"}, []string{"rests"}},
		{"rest in the end", func() {}, nil, nil},
	} {
		c.do()
		stats, gone := b.Moved(marks)
		var moved []string
		for _, s := range stats {
			moved = append(moved, s.Name)
		}
		slices.Sort(moved)
		if !slices.Equal(moved, c.moved) || !slices.Equal(gone, c.gone) {
			t.Errorf("%s: %q moved and %q are gone, want %q and %q", c.what, moved, gone, c.moved, c.gone)
		}
	}
}

func BenchmarkMovedAtRest(b *testing.B) {
	broker := loadBroker(b, testOptions(b))
	for i := range 10000 {
		topic := topicOf(b, broker, fmt.Sprint("t", i))
		channelOf(b, topic, "a")
		channelOf(b, topic, "b")
	}
	marks := Marks{}
	broker.Moved(marks)
	b.ReportAllocs()
	for b.Loop() {
		broker.Moved(marks)
	}
}

func TestLostMessagesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokerWithPolicies(t, testOptions(t), map[string]*policy.Limits{"t": {MessageTTL: time.Minute}})
		topic := topicOf(t, b, "t")
		publish(t, topic, "in the topic")
		if err := topic.Empty(); err != nil {
			t.Fatal(err)
		}
		c := channelOf(t, topic, "c")
		s, _ := subscribe(t, c, 1, Terms{})
		publish(t, topic, "in flight", "waits")
		take(s)
		if err := c.Empty(); err != nil {
			t.Fatal(err)
		}
		publish(t, topic, "too old")
		s.Close()
		time.Sleep(2 * time.Minute)
		s, _ = subscribe(t, c, 1, Terms{})
		if got := take(s); len(got) > 0 {
			t.Errorf("delivered %v", got)
		}
		st := topic.stats("")
		if got := st.Lost; got != (api.Lost{Emptied: 1}) {
			t.Errorf("the topic lost %+v", got)
		}
		if got := st.Channels[0]; got.Lost != (api.Lost{Emptied: 2, Expired: 1}) || got.GlobalCount != 1 || got.ReadyCount != 1 {
			t.Errorf("the channel has %+v", got)
		}
	})
}

func percentile(quantile, value float64) api.Percentile {
	return api.Percentile{Quantile: quantile, Value: value}
}

func wantLatency(t *testing.T, got api.Latency, count int, percentiles ...api.Percentile) {
	t.Helper()
	if got.Count != count || !slices.Equal(got.Percentiles, percentiles) {
		t.Errorf("got %+v, want %d samples, %v", got, count, percentiles)
	}
}

func TestLatencyInStats(t *testing.T) {
	o := testOptions(t)
	o.LatencyPercentiles, o.LatencyWindow = []float64{1, 0.5}, time.Hour
	topic := testTopic(t, o)
	wantLatency(t, topic.stats("").Latency, 0)
	c := channelOf(t, topic, "c")
	channelOf(t, topic, "d")
	wantLatency(t, topic.stats("").Latency, 0, percentile(1, 0), percentile(0.5, 0))
	batch := bodies(0, "x")
	batch[0].Timestamp = time.Now().Add(-time.Minute).UnixNano()
	if err := topic.Put(batch); err != nil {
		t.Fatal(err)
	}
	s, _ := subscribe(t, c, 1, Terms{})
	s.Finish(message.IDs(take(s)), noFailure(t))
	stats := topic.stats("c")
	for _, l := range []api.Latency{stats.Latency, stats.Channels[0].Latency} {
		if l.Count != 1 || l.Percentiles[0].Value < float64(time.Minute) || l.Percentiles[0].Value > float64(time.Hour) {
			t.Errorf("got %+v", l)
		}
	}
	wantLatency(t, topic.stats("d").Channels[0].Latency, 0, percentile(1, 0), percentile(0.5, 0))
}

func TestOldestWaitingMessageIsKnownWhereverItIsStored(t *testing.T) {
	for name, limits := range map[string]policy.Limits{"memory": {}, "durable": {Durability: policy.Synced}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			b := durableBroker(t, dir, limits)
			tp, c := durableChannel(t, b, "orders", "billing")
			if got := c.stats().Oldest; got != 0 {
				t.Errorf("an empty channel has a message of %d", got)
			}
			before := time.Now().UnixNano()
			publish(t, tp, "first")
			after := time.Now().UnixNano()
			publish(t, tp, "second")
			first := c.stats().Oldest
			if first < before || first > after {
				t.Errorf("got %d, want a time from %d to %d", first, before, after)
			}
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}
			_, c = durableChannel(t, durableBroker(t, dir, limits), "orders", "billing")
			if got := c.stats().Oldest; got != first {
				t.Errorf("got %d after a restart, want %d", got, first)
			}
		})
	}
}

// A change that statsHash misses leaves the web UI stale. Each field here is hashed, changes only
// together with one that is, or is filled in by another package.
func TestEveryStatisticWasConsideredForTheHash(t *testing.T) {
	for document, considered := range map[reflect.Type]string{
		reflect.TypeFor[api.Topic](): `Name Channels Depth BackendDepth MessageCount MessageBytes Refused Lost Duplicates
			WithoutID LessSafe Volatile Replicated Oldest Paused Latency OtherBodies HasLateLetters OtherBodiesLately
			RememberedIDs ForgottenIDs ForgottenIDsLately RefusedWithoutField MissingFields
			ReplacedCount CancelledCount JobIDs Restoring Move`,
		reflect.TypeFor[api.Channel](): `Name Depth BackendDepth InFlight Deferred MessageCount ZoneLocalCount RegionLocalCount
			GlobalCount FinishCount RequeueCount TimeoutCount PostponeCount Lost MovedCount HandedOver
			ReadyCount Oldest OldestInFlight Replicated Throttled Withheld Unfiltered Keys Relayed ClientCount
			Clients Paused Latency ReplacedCount CancelledCount`,
	} {
		for _, f := range reflect.VisibleFields(document) {
			if !slices.Contains(strings.Fields(considered), f.Name) {
				t.Errorf("%v.%s is new: see that statsHash changes with it, and then list it here", document, f.Name)
			}
		}
	}
}

func TestStatsHashCoversTheCounters(t *testing.T) {
	c := testChannel(t, testOptions(t))
	before := c.statsHash(0)
	c.DropRevoked(message.ByCancel, 1, nil) // changes a counter, and nothing else
	if c.statsHash(0) == before {
		t.Error("the hash has missed a cancelled message")
	}
}
