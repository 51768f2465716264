package queue

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/datalock"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func loadBroker(t testing.TB, o *Options) *Broker {
	t.Helper()
	b := New(*o)
	if err := b.Load(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// reload closes a broker and loads another from the same data directory.
func reload(t testing.TB, b *Broker) *Broker {
	t.Helper()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	o := b.options
	o.Republish = nil // it is that of the closed one
	return loadBroker(t, &o)
}

func topicOf(t testing.TB, b *Broker, name string) *Topic {
	t.Helper()
	topic, err := b.Topic(name)
	if err != nil {
		t.Fatal(err)
	}
	return topic
}

func topicNames(b *Broker) (all []string) {
	for _, t := range b.Topics() {
		all = append(all, t.Name())
	}
	return all
}

func TestRestartKeepsMessagesAndPauses(t *testing.T) {
	due := time.Now().Add(time.Hour).UnixNano()
	b := loadBroker(t, testOptions(t))
	waiting := topicOf(t, b, "waiting")
	publish(t, waiting, "a", "b")
	paused := topicOf(t, b, "paused")
	paused.Pause(true)
	channelOf(t, paused, "c")
	publish(t, paused, "held")

	busy := topicOf(t, b, "busy")
	c := channelOf(t, busy, "c")
	channelOf(t, busy, "off").Pause(true)
	channelOf(t, busy, "e#ephemeral")
	publish(t, busy, "in flight", "waits")
	late := bodies(0, "late")
	late[0].Due = due
	if err := busy.Put(late); err != nil {
		t.Fatal(err)
	}
	s, w := subscribe(t, c, 1, Terms{})
	flight := take(s)
	s.Requeue(message.IDs(flight), []time.Duration{0}, noFailure(t))
	if flight = take(s); len(flight) != 1 {
		t.Fatalf("in flight: %v", flight)
	}
	topicOf(t, b, "gone#ephemeral")

	b = reload(t, b)
	<-w.closed
	if got := topicNames(b); !slices.Equal(got, []string{"busy", "paused", "waiting"}) {
		t.Errorf("topics %q, want [busy paused waiting]", got)
	}
	stats := b.Stats("", "")
	if s := stats[0]; s.Depth != 0 || s.MessageCount != 0 || len(s.Channels) != 2 || s.Channels[0].Depth != 2 || s.Channels[0].Deferred != 1 ||
		!s.Channels[1].Paused || s.Channels[1].Depth != 2 || s.Channels[1].Deferred != 1 {
		t.Errorf("got %+v", s)
	}
	if s := stats[1]; !s.Paused || s.Depth != 1 || s.Channels[0].Depth != 0 {
		t.Errorf("got %+v", s)
	}
	if s := stats[2]; s.Depth != 2 || s.Paused {
		t.Errorf("got %+v", s)
	}
	c = b.FindTopic("busy").FindChannel("c")
	got := map[string]message.Message{}
	for _, m := range takeFrom(t, c.contents.disk.Queue, 10) {
		got[m.Body] = m
	}
	if m := got[flight[0].Body]; m.ID != flight[0].ID || m.Attempts != flight[0].Attempts || m.Timestamp != flight[0].Timestamp {
		t.Errorf("%+v came back as %+v", flight[0], m)
	}
	if m := got["late"]; m.Due != due || m.ID != late[0].ID {
		t.Errorf("%+v came back as %+v", late[0], m)
	}
}

func TestIDsRiseAcrossARestart(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	first, second := bodies(0, "x"), bodies(0, "x")
	if err := topicOf(t, b, "t").Put(first); err != nil {
		t.Fatal(err)
	}
	for start := time.Now(); time.Since(start) < 2*time.Millisecond; { // an id's time unit
		runtime.Gosched()
	}
	b = reload(t, b)
	if err := topicOf(t, b, "t").Put(second); err != nil {
		t.Fatal(err)
	}
	if second[0].ID <= first[0].ID {
		t.Errorf("%s follows %s", second[0].ID, first[0].ID)
	}
}

func TestDeleteTopic(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 0
	b := loadBroker(t, o)
	topic := topicOf(t, b, "t")
	publish(t, topic, "backlog")
	c := channelOf(t, topic, "c")
	_, w := subscribe(t, c, 0, Terms{})
	publish(t, topic, "x", "y")
	if err := b.DeleteTopic("t"); err != nil {
		t.Fatal(err)
	}
	<-w.closed
	if err := b.DeleteTopic("t"); !errors.Is(err, ErrTopicNotFound) {
		t.Errorf("deleted twice: %v, want ErrTopicNotFound", err)
	}
	if err := topic.Put(bodies(0, "z")); !errors.Is(err, ErrExiting) {
		t.Errorf("published to a deleted topic: %v, want ErrExiting", err)
	}
	if files := filesLike(t, o, "t*"); files != nil {
		t.Errorf("got files %v, want none", files)
	}
	if s := topicOf(t, b, "t").stats(""); s.Depth != 0 || s.MessageCount != 0 || len(s.Channels) != 0 {
		t.Errorf("made again: %+v", s)
	}
}

// TestNewTopicGetsChannelsKnownToMesh: the creator waits for the answer, others do not, and no known channel misses a message.
func TestNewTopicGetsChannelsKnownToMesh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked, answer := make(chan string, 1), make(chan []string)
		o := testOptions(t)
		o.Channels = func(topic string) []string { asked <- topic; return <-answer }
		b := loadBroker(t, o)
		created := make(chan bool)
		go func() { _, _ = b.Topic("t"); close(created) }()
		if name := <-asked; name != "t" {
			t.Errorf("asked for %q, want t", name)
		}
		topic := topicOf(t, b, "t")
		early := channelOf(t, topic, "early")
		publish(t, topic, "1")
		synctest.Wait()
		select {
		case <-created:
			t.Error("the creator did not wait")
		default:
		}
		if topicDepth(topic) != 1 || early.stats().Depth != 0 {
			t.Errorf("copied to channels before the answer: %d in the topic, %d in the channel", topicDepth(topic), early.stats().Depth)
		}
		answer <- []string{"known", "passing#ephemeral", "not valid!"}
		<-created
		wantBodies(t, drain(t, early), "1")
		wantBodies(t, drain(t, topic.FindChannel("known")), "1")
		if n := len(topic.Channels()); n != 2 {
			t.Errorf("%d channels, want 2", n)
		}
	})
}

func TestLoadedTopicsDoNotQueryChannels(t *testing.T) {
	o := testOptions(t)
	b := loadBroker(t, o)
	topicOf(t, b, "t")
	b.options.Channels = func(string) []string { t.Error("Options.Channels was called"); return nil }
	b = reload(t, b)
	topicOf(t, b, "t")
}

func TestEphemeralTopicIsDeletedWithItsLastChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MemQueueSize = 0
		b := loadBroker(t, o)
		topic := topicOf(t, b, "t#ephemeral")
		synctest.Wait()
		if b.FindTopic("t#ephemeral") == nil {
			t.Fatal("the topic was deleted before it ever had a channel")
		}
		channelOf(t, topic, "a")
		c := channelOf(t, topic, "b#ephemeral")
		s, _ := subscribe(t, c, 1, Terms{})
		publish(t, topic, "x")
		if err := topic.DeleteChannel("a"); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if b.FindTopic("t#ephemeral") == nil {
			t.Fatal("the topic was deleted with a channel left")
		}
		s.Close()
		time.Sleep(time.Second)
		if b.FindTopic("t#ephemeral") != nil || len(b.busy) != 0 {
			t.Error("not deleted")
		}
	})
}

func TestDeleteIdleDeletesOnlyIdleTopics(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	topic := topicOf(t, b, "t")
	channelOf(t, topic, "c")
	before, _ := topic.Idle()
	publish(t, topic, "x")
	now, _ := topic.Idle()
	for _, messages := range []uint64{before, now} {
		if gone, err := b.DeleteIdle(topic, messages); gone || err != nil {
			t.Errorf("deleted with a message: %v %v", gone, err)
		}
	}
	if err := topic.DeleteChannel("c"); err != nil {
		t.Fatal(err)
	}
	if gone, err := b.DeleteIdle(topic, now); !gone || err != nil || b.FindTopic("t") != nil {
		t.Errorf("not deleted: %v %v", gone, err)
	}
}

func TestEphemeralTopicLeavesNoFiles(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 0
	b := loadBroker(t, o)
	topic := topicOf(t, b, "t#ephemeral")
	channelOf(t, topic, "ordinary")
	publish(t, topic, "x")
	if files := filesLike(t, o, "t#*"); len(files) == 0 {
		t.Fatal("an ordinary channel uses the disk")
	}
	reload(t, b)
	if files := filesLike(t, o, "t#*"); files != nil {
		t.Errorf("got files %v, want none", files)
	}
}

func TestClosedBrokerRefusesChanges(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	topic := topicOf(t, b, "t")
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Topic("u"); !errors.Is(err, ErrExiting) {
		t.Errorf("Topic: %v, want ErrExiting", err)
	}
	if err := b.DeleteTopic("t"); !errors.Is(err, ErrExiting) {
		t.Errorf("DeleteTopic: %v, want ErrExiting", err)
	}
	if err := topic.Put(bodies(0, "x")); !errors.Is(err, ErrExiting) {
		t.Errorf("Put: %v, want ErrExiting", err)
	}
	if err := b.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
}

// TestCloseReportsLostMessages: if one queue cannot be written, the others still are.
func TestCloseReportsLostMessages(t *testing.T) {
	b := New(*testOptions(t))
	if err := b.Load(); err != nil {
		t.Fatal(err)
	}
	publish(t, topicOf(t, b, "bad"), "x")
	publish(t, topicOf(t, b, "good"), "y")
	blockDisk(t, &b.options, "bad")()
	blockDisk(t, &b.options, "bad")
	if err := b.Close(); err == nil || !strings.Contains(err.Error(), "close topic bad") {
		t.Errorf("Close: %v", err)
	}
	again := loadBroker(t, &b.options)
	if d := topicDepth(topicOf(t, again, "good")); d != 1 {
		t.Errorf("the good topic has %d messages, want 1", d)
	}
}

func TestBrokerIsSafeForConcurrentUse(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 10
	b := loadBroker(t, o)
	ctx, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	group.Go(func() { b.Run(ctx) })
	var work sync.WaitGroup
	for range 4 {
		work.Go(func() {
			for i := range 60 {
				name := fmt.Sprint("t", i%5)
				topic, err := b.Topic(name)
				if err == nil {
					_, err = topic.Channel("c")
				}
				if err == nil {
					err = topic.Put(bodies(0, numberedBodies(1, 20)...))
				}
				if i%7 == 0 {
					err = errors.Join(err, b.DeleteTopic(name))
				}
				if i%10 == 0 {
					err = errors.Join(err, b.Persist())
				}
				if err != nil && !strings.Contains(err.Error(), "exiting") && !strings.Contains(err.Error(), "not found") {
					t.Error(err)
				}
				b.Stats("", "")
			}
		})
	}
	work.Wait()
	for _, name := range topicNames(b) {
		if err := b.DeleteTopic(name); err != nil {
			t.Error(err)
		}
	}
	if err := b.Persist(); err != nil {
		t.Error(err)
	}
	if files := filesLike(t, o, "t*"); files != nil {
		t.Errorf("got files %v, want none", files)
	}
}

// slowDisk holds up the first queue that uses the disk until proceed is called.
func slowDisk(o *Options) (reached <-chan struct{}, proceed func()) {
	first := make(chan struct{}, 1)
	first <- struct{}{}
	arrived, gate := make(chan struct{}), make(chan struct{})
	o.OnOverflow = func(bool) {
		select {
		case <-first:
			close(arrived)
			<-gate
		default:
		}
	}
	return arrived, func() { close(gate) }
}

// TestFindingTopicsDoesNotWaitForTheDisk: while a topic is being made or deleted on a slow disk, others are found, made and deleted.
func TestFindingTopicsDoesNotWaitForTheDisk(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 0
	reached, proceed := slowDisk(o)
	b := loadBroker(t, o)
	slow := topicOf(t, b, "slow")
	var group sync.WaitGroup
	group.Go(func() { slow.Put(bodies(0, "y")) })
	<-reached
	group.Go(func() {
		if err := b.DeleteTopic("slow"); err != nil {
			t.Error(err)
		}
	})
	for b.FindTopic("slow") != nil {
		runtime.Gosched()
	}
	publish(t, topicOf(t, b, "other"), "x")
	if err := b.DeleteTopic("other"); err != nil {
		t.Error(err)
	}
	group.Go(func() { topicOf(t, b, "slow") }) // waits until the old one has gone
	proceed()
	group.Wait()
	if n := topicDepth(b.FindTopic("slow")); n != 0 {
		t.Errorf("the topic made again has %d messages, want 0", n)
	}
}

// TestSlowDiskDelaysOnlyPublishers publishes to a channel whose disk does not answer, while its topic is used in all other
// ways.
func TestSlowDiskDelaysOnlyPublishers(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 1
	reached, proceed := slowDisk(o)
	release := sync.OnceFunc(proceed)
	defer release()
	b := loadBroker(t, o)
	topic := topicOf(t, b, "t")
	slow := channelOf(t, topic, "slow")
	publish(t, topic, "1")
	published := make(chan error, 1)
	go func() { published <- topic.Put(bodies(0, "2")) }()
	<-reached

	done := make(chan struct{})
	go func() {
		defer close(done)
		late := channelOf(t, topic, "late")
		topic.Pause(true)
		topic.Pause(false)
		for _, s := range b.Stats("", "") {
			if s.Name != "t" || len(s.Channels) != 2 {
				t.Errorf("stats are %+v", s)
			}
		}
		b.Moved(Marks{})
		topic.Peek(10)
		slow.Peek(Waiting, 10)
		if err := b.Persist(); err != nil {
			t.Error(err)
		}
		s, _ := subscribe(t, slow, 1, Terms{})
		wantBodies(t, bodiesOf(take(s)), "1")
		s.Finish(message.IDs(take(s)), noFailure(t))
		other := topicOf(t, b, "other")
		publish(t, other, "x")
		publish(t, topic, "3") // the slow channel has room in memory again
		s, _ = subscribe(t, late, 10, Terms{})
		wantBodies(t, bodiesOf(take(s)), "3")
		if err := topic.DeleteChannel("late"); err != nil {
			t.Error(err)
		}
	}()
	select {
	case <-done:
	case <-time.After(20 * time.Second):
		t.Fatal("something waits for the disk")
	}
	select {
	case err := <-published:
		t.Fatalf("published to a disk that does not answer: %v", err)
	default:
	}
	release()
	if err := <-published; err != nil {
		t.Fatal(err)
	}
	if d := slow.Depth(); d != 2 {
		t.Errorf("%d messages wait, want 2", d)
	}
}

func bodiesOf(batch []message.Message) (texts []string) {
	for _, m := range batch {
		texts = append(texts, m.Body)
	}
	return texts
}

func TestDataPathIsLocked(t *testing.T) {
	o := testOptions(t)
	b := loadBroker(t, o)
	err := New(*o).Load()
	if want := "failed to lock data-path: cannot flock directory " + o.DataPath +
		" - resource temporarily unavailable (possibly in use by another instance of nsqd)"; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	loadBroker(t, o)
}

func TestLoadRefusesBadOptionsAndFiles(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*Options)
		want    string
	}{
		"a missing data path": {func(o *Options) { o.DataPath += "/no" }, "failed to lock data-path: open "},
		"a data path with %":  {func(o *Options) { o.DataPath += "/100%"; os.Mkdir(o.DataPath, 0o700) }, "contains a %"},
		"an empty nsqd.dat":   {nsqdDat(""), "failed to load metadata - read "},
		"half a nsqd.dat":     {nsqdDat(`{"topics":[{"name":`), "failed to load metadata - read "},
		"nsqd.dat a folder":   {func(o *Options) { os.Mkdir(filepath.Join(o.DataPath, "nsqd.dat"), 0o700) }, "failed to load metadata - "},
		"a node id too large": {func(o *Options) { o.NodeID = 1024 }, "node id"},
		"no message size":     {func(o *Options) { o.MaxMsgSize = 0 }, "max message size"},
		"a percentile of 0":   {func(o *Options) { o.LatencyPercentiles = []float64{0} }, "invalid E2E processing latency percentile: 0"},
	} {
		t.Run(name, func(t *testing.T) {
			o := testOptions(t)
			c.prepare(o)
			if err := New(*o).Load(); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %s", err, c.want)
			}
			if lock, err := datalock.ForCommand(filepath.Dir(o.DataPath + "/x")); err == nil {
				lock.Close()
			} else if !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the lock was kept: %v", err)
			}
		})
	}
}

func nsqdDat(content string) func(*Options) {
	return func(o *Options) { os.WriteFile(filepath.Join(o.DataPath, "nsqd.dat"), []byte(content), 0o600) }
}

// TestFailedLoadOverwritesNothing: Close after a failed Load must not overwrite the unread files.
func TestFailedLoadOverwritesNothing(t *testing.T) {
	for content, want := range map[string]string{
		"half a file {": "invalid character",
		`{"format":2,"topics":[{"name":"t","new":true}]}`: "written by a newer release",
	} {
		o := testOptions(t)
		nsqdDat(content)(o)
		b := New(*o)
		if err := b.Load(); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("loaded %q: %v", content, err)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if got := readMetadata(t, o); got != content {
			t.Errorf("%q became %q", content, got)
		}
	}
}

func TestLoadRemovesLeftovers(t *testing.T) {
	o := testOptions(t)
	kept := dirContents{"nsqd.dat.tmp": nil, "t.diskqueue.000000.dat.1.tmp": nil, "notes.5.tmp": nil, "t.due.dat": nil}
	kept.write(t, o.DataPath)
	dirContents{"nsqd.dat.55.tmp": nil, "t:c.diskqueue.meta.dat.123.tmp": nil, "t.due.dat.7.tmp": nil}.write(t, o.DataPath)
	b := loadBroker(t, o)
	if got := filesLike(t, o, "*"); len(got) != len(kept)+2 { // and nsqd.dat, and the lock file
		t.Errorf("files: %q", got)
	}
	b.Close()
}

func TestTopicsAndChannelsHaveLimits(t *testing.T) {
	o := testOptions(t)
	o.MaxTopics, o.MaxTopicChannels = 2, 2
	b := loadBroker(t, o)
	for range 2 {
		one := topicOf(t, b, "one")
		topicOf(t, b, "two")
		if _, err := b.Topic("three"); !errors.Is(err, ErrTooMany) {
			t.Errorf("a third topic: %v, want ErrTooMany", err)
		}
		for _, name := range []string{"a", "b", "a"} {
			if _, err := one.Channel(name); err != nil {
				t.Error(err)
			}
		}
		if _, err := one.Channel("c"); !errors.Is(err, ErrTooMany) {
			t.Errorf("a third channel: %v, want ErrTooMany", err)
		}
		if err := b.DeleteTopic("two"); err != nil {
			t.Error(err)
		}
	}
	topicOf(t, b, "two")
	b.options.MaxTopics, b.options.MaxTopicChannels = 1, 1 // whatever is on disk stays
	b = reload(t, b)
	if topics, channels := b.Topics(), b.FindTopic("one").Channels(); len(topics) != 2 || len(channels) != 2 {
		t.Errorf("after a restart with lower limits there are %d topics, and %d channels of the first", len(topics), len(channels))
	}
}

func TestStatsOfOneTopicCostNoMoreAmongMany(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	topicOf(t, b, "one")
	allocated := func() uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 1000 {
			b.Stats("one", "")
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	alone := allocated()
	for i := range 1000 {
		topicOf(t, b, fmt.Sprint("t", i, "#ephemeral"))
	}
	if got := allocated(); got > 8*alone {
		t.Errorf("got %d bytes among many topics, and %d alone", got, alone)
	}
}
