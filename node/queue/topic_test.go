package queue

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

func testTopic(t testing.TB, o *Options) *Topic { return testTopicNamed(t, "t", o) }

func testTopicNamed(t testing.TB, name string, o *Options) *Topic {
	topic := newTopic(name, o, message.NewIDSource(1), func(string, bool) {}, func(*Topic) {})
	topic.start()
	t.Cleanup(func() {
		topic.stop()
		if err := topic.remove(); err != nil {
			t.Error(err)
		}
	})
	return topic
}

func channelOf(t testing.TB, topic *Topic, name string) *Channel {
	t.Helper()
	c, err := topic.Channel(name)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// publish puts one message for each body, as one batch.
func publish(t testing.TB, topic *Topic, texts ...string) {
	t.Helper()
	if err := topic.Put(bodies(0, texts...)); err != nil {
		t.Fatal(err)
	}
}

func numberedBodies(from, to int) (texts []string) {
	for i := from; i <= to; i++ {
		texts = append(texts, strconv.Itoa(i))
	}
	return texts
}

// drain returns all messages that a consumer gets from a channel, in order. It works in a synctest bubble only.
func drain(t testing.TB, c *Channel) (texts []string) {
	t.Helper()
	s, w := subscribe(t, c, 2500, Terms{})
	defer s.Close()
	for {
		for got := take(s); len(got) > 0; got = take(s) {
			for _, m := range got {
				texts = append(texts, m.Body)
			}
			s.Finish(message.IDs(got), noFailure(t))
		}
		time.Sleep(time.Second)
		if !w.wasWoken() {
			return texts
		}
	}
}

func wantBodies(t testing.TB, got []string, want ...string) {
	t.Helper()
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			t.Fatalf("got %d bodies, want %d; from number %d on got %.200q, want %.200q",
				len(got), len(want), i, got[min(i, len(got)):min(i+5, len(got))], want[min(i, len(want)):min(i+5, len(want))])
		}
	}
}

func topicDepth(topic *Topic) int64 { return topic.queue.depth() }

func TestPutGivesIDsAndTime(t *testing.T) {
	topic := testTopic(t, testOptions(t))
	before := time.Now().UnixNano()
	batch := bodies(0, "a", "bb", "ccc")
	batch[1].Timestamp, batch[1].Attempts = 42, 9
	if err := topic.Put(batch); err != nil {
		t.Fatal(err)
	}
	if !(0 < batch[0].ID && batch[0].ID < batch[1].ID && batch[1].ID < batch[2].ID) {
		t.Errorf("ids %d", message.IDs(batch))
	}
	if batch[0].Timestamp < before || batch[0].Timestamp != batch[2].Timestamp || batch[1].Timestamp != 42 || batch[1].Attempts != 0 {
		t.Errorf("batch %+v", batch)
	}
	if s := topic.stats(""); s.MessageCount != 3 || s.MessageBytes != 6 || s.Depth != 3 {
		t.Errorf("stats %+v, want MessageCount 3, MessageBytes 6, Depth 3", s)
	}
}

func TestPutGoesToEveryChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := testTopic(t, testOptions(t))
		a, b := channelOf(t, topic, "a"), channelOf(t, topic, "b")
		publish(t, topic, "1", "2")
		late := channelOf(t, topic, "late")
		publish(t, topic, "3")
		wantBodies(t, drain(t, a), "1", "2", "3")
		wantBodies(t, drain(t, b), "1", "2", "3")
		wantBodies(t, drain(t, late), "3")
	})
}

// TestDeferredMessagesAmongOthers: each channel defers its own, and gets the others in order, however large the batch is.
func TestDeferredMessagesAmongOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := testTopic(t, testOptions(t))
		channels := []*Channel{channelOf(t, topic, "a"), channelOf(t, topic, "b")}
		batch := make([]message.Message, 3*memqueue.MinSharedBatch)
		var atOnce []string
		for i := range batch {
			if batch[i].Body = strconv.Itoa(i); i%3 == 1 {
				batch[i].Due = time.Now().Add(time.Hour).UnixNano()
			} else {
				atOnce = append(atOnce, batch[i].Body)
			}
		}
		if err := topic.Put(batch); err != nil {
			t.Fatal(err)
		}
		for _, c := range channels {
			if n := c.stats().Deferred; n != memqueue.MinSharedBatch {
				t.Errorf("%d messages are deferred, want %d", n, memqueue.MinSharedBatch)
			}
			wantBodies(t, drain(t, c), atOnce...)
		}
	})
}

func TestFirstChannelGetsTheTopicQueue(t *testing.T) {
	for name, size := range map[string]int64{"from memory": 100, "from memory and disk": 10, "from disk": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				o.MemQueueSize = size
				topic := testTopic(t, o)
				publish(t, topic, numberedBodies(1, 7)...)
				for _, text := range numberedBodies(8, 30) {
					publish(t, topic, text)
				}
				if s := topic.stats(""); s.Depth != 30 || s.BackendDepth != 30-min(size, 30) {
					t.Errorf("depth %d, on disk %d", s.Depth, s.BackendDepth)
				}
				c := channelOf(t, topic, "c")
				publish(t, topic, numberedBodies(31, 33)...)
				wantBodies(t, drain(t, c), numberedBodies(1, 33)...)
				if d := topicDepth(topic); d != 0 {
					t.Errorf("%d left in the topic, want 0", d)
				}
			})
		})
	}
}

func TestPausedTopicKeepsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := testTopic(t, testOptions(t))
		c := channelOf(t, topic, "c")
		publish(t, topic, "1")
		topic.Pause(true)
		publish(t, topic, "2", "3")
		wantBodies(t, drain(t, c), "1")
		if topicDepth(topic) != 2 || !topic.Paused() {
			t.Errorf("depth %d, paused %v", topicDepth(topic), topic.Paused())
		}
		topic.Pause(false)
		publish(t, topic, "4")
		wantBodies(t, drain(t, c), "2", "3", "4")
	})
}

func TestMessagesWaitWhenTheLastChannelIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := testTopic(t, testOptions(t))
		channelOf(t, topic, "a")
		publish(t, topic, "gone with a")
		if err := topic.DeleteChannel("a"); err != nil {
			t.Fatal(err)
		}
		publish(t, topic, "kept")
		wantBodies(t, drain(t, channelOf(t, topic, "b")), "kept")
	})
}

func TestDelayCountsFromPublishing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, size := range []int64{100, 0} {
			o := testOptions(t)
			o.MemQueueSize = size
			topic := testTopic(t, o)
			batch := bodies(0, "x")
			batch[0].Due = time.Now().Add(10 * time.Second).UnixNano()
			if err := topic.Put(batch); err != nil {
				t.Fatal(err)
			}
			time.Sleep(6 * time.Second)
			c := channelOf(t, topic, "c")
			time.Sleep(3 * time.Second)
			if s := c.stats(); s.Deferred != 1 || s.Depth != 0 {
				t.Errorf("a second too early: %+v, want Deferred 1, Depth 0", s)
			}
			time.Sleep(2 * time.Second)
			if s := c.stats(); s.Deferred != 0 || s.Depth != 1 {
				t.Errorf("a second later: %+v, want Deferred 0, Depth 1", s)
			}
		}
	})
}

func TestEmptyTopicLeavesChannels(t *testing.T) {
	for name, size := range map[string]int64{"memory": 100, "disk": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				o.MemQueueSize = size
				topic := testTopic(t, o)
				c := channelOf(t, topic, "c")
				publish(t, topic, "1")
				topic.Pause(true)
				publish(t, topic, "2", "3")
				if err := topic.Empty(); err != nil {
					t.Fatal(err)
				}
				if s := topic.stats(""); s.Depth != 0 || s.MessageCount != 3 {
					t.Errorf("got %+v, want Depth 0, MessageCount 3", s)
				}
				topic.Pause(false)
				publish(t, topic, "4")
				wantBodies(t, drain(t, c), "1", "4")
			})
		})
	}
}

func TestDeleteChannel(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 0
	topic := testTopic(t, o)
	c := channelOf(t, topic, "c")
	_, w := subscribe(t, c, 0, Terms{})
	publish(t, topic, "1", "2")
	if err := topic.DeleteChannel("c"); err != nil {
		t.Fatal(err)
	}
	<-w.closed
	if files := filesLike(t, o, "t:c*"); files != nil {
		t.Errorf("got files %v, want none", files)
	}
	if err := topic.DeleteChannel("c"); !errors.Is(err, ErrChannelNotFound) {
		t.Errorf("deleted twice: %v, want ErrChannelNotFound", err)
	}
	again := channelOf(t, topic, "c")
	if s := again.stats(); again == c || s.Depth != 0 || s.MessageCount != 0 {
		t.Errorf("made again: %+v", s)
	}
}

func TestEphemeralTopicDropsOverflow(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 3
	topic := testTopicNamed(t, "t#ephemeral", o)
	publish(t, topic, "1", "2", "3", "4", "5")
	if s := topic.stats(""); s.Depth != 3 || s.BackendDepth != 0 || s.MessageCount != 5 {
		t.Errorf("got %+v, want Depth 3, BackendDepth 0, MessageCount 5", s)
	}
	if files := filesLike(t, o, "*"); files != nil {
		t.Errorf("got files %v, want none", files)
	}
}

func TestEphemeralChannelIsDeletedWithItsLastConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := testTopic(t, testOptions(t))
		c := channelOf(t, topic, "c#ephemeral")
		a, _ := subscribe(t, c, 1, Terms{})
		b, _ := subscribe(t, c, 1, Terms{})
		a.Close()
		synctest.Wait()
		if topic.FindChannel("c#ephemeral") != c {
			t.Error("the channel was deleted with a consumer left")
		}
		b.Close()
		synctest.Wait()
		if topic.FindChannel("c#ephemeral") != nil {
			t.Error("not deleted")
		}
		publish(t, topic, "x") // is for nobody, so it waits
		if topicDepth(topic) != 1 {
			t.Errorf("depth %d, want 1", topicDepth(topic))
		}
	})
}

func TestStoppedTopicRefusesChanges(t *testing.T) {
	topic := testTopic(t, testOptions(t))
	channelOf(t, topic, "c")
	topic.stop()
	if err := topic.Put(bodies(0, "x")); !errors.Is(err, ErrExiting) {
		t.Errorf("Put: %v, want ErrExiting", err)
	}
	if _, err := topic.Channel("d"); !errors.Is(err, ErrExiting) {
		t.Errorf("Channel: %v, want ErrExiting", err)
	}
	if err := topic.DeleteChannel("c"); !errors.Is(err, ErrExiting) {
		t.Errorf("DeleteChannel: %v, want ErrExiting", err)
	}
	if err := topic.Empty(); !errors.Is(err, ErrExiting) {
		t.Errorf("Empty: %v, want ErrExiting", err)
	}
}

// TestPublishWhileChannelsChange publishes while channels are made, emptied and deleted, and the topic is paused: a channel that stays gets every
// message once, and those of one publisher in order.
func TestPublishWhileChannelsChange(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 200
	topic := testTopic(t, o)
	stays := channelOf(t, topic, "stays")
	var group sync.WaitGroup
	for p := range 4 {
		group.Go(func() {
			for i := range 50 {
				publish(t, topic, numberedBodies(p*1000+i*10, p*1000+i*10+9)...)
			}
		})
	}
	group.Go(func() {
		for range 10 {
			topic.Pause(true)
			runtime.Gosched()
			topic.Pause(false)
		}
	})
	group.Go(func() {
		for i := range 30 {
			name := "c" + strconv.Itoa(i%3)
			channelOf(t, topic, name)
			topic.stats("")
			if err := errors.Join(channelOf(t, topic, name).Empty(), topic.DeleteChannel(name)); err != nil {
				t.Error(err)
			}
		}
	})
	group.Wait()
	consumer, w := subscribe(t, stays, 2500, Terms{})
	next := []int{0, 1000, 2000, 3000}
	for got := 0; got < 2000; {
		batch := take(consumer)
		for _, m := range batch {
			n, _ := strconv.Atoi(m.Body)
			if n != next[n/1000] {
				t.Fatalf("message %d came in place of %d", n, next[n/1000])
			}
			next[n/1000]++
		}
		got += len(batch)
		if len(batch) > 0 {
			consumer.Finish(message.IDs(batch), noFailure(t))
			continue
		}
		select {
		case <-w.woken:
		case <-time.After(20 * time.Second):
			t.Fatalf("%d messages came, %d wait in the channel and %d in the topic", got, stays.Depth(), topicDepth(topic))
		}
	}
	for deadline := time.Now().Add(time.Minute); ; runtime.Gosched() { // a batch is counted where it came from until its delivery has returned
		if s := stays.stats(); s.MessageCount == 2000 && s.Depth == 0 && topicDepth(topic) == 0 {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("the channel has %+v", s)
		}
	}
}

// TestOrderWhileTopicQueueIsCopied publishes at full speed while the topic queue is copied from disk: one publisher's messages
// keep their order in every channel, and the queue becomes empty.
func TestOrderWhileTopicQueueIsCopied(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 50
	topic := testTopic(t, o)
	publish(t, topic, numberedBodies(1, 2000)...)
	o.MemQueueSize = 1 << 20 // for the channels
	topic.Pause(true)        // so that the first channel gets nothing before the second exists
	a, b := channelOf(t, topic, "a"), channelOf(t, topic, "b")
	topic.Pause(false)
	for i := 2001; i <= 6000; i += 50 {
		publish(t, topic, numberedBodies(i, i+49)...)
	}
	for deadline := time.Now().Add(20 * time.Second); !topic.queue.isEmpty(); runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("%d messages are still in the topic", topicDepth(topic))
		}
	}
	for _, c := range []*Channel{a, b} {
		var texts []string
		for _, m := range c.contents.memory.Take(nil, math.MaxInt, math.MaxInt) {
			texts = append(texts, m.Body)
		}
		wantBodies(t, texts, numberedBodies(1, 6000)...)
	}
}

// blockDisk puts a directory in place of the named disk queue's first file. unblock removes it.
func blockDisk(t testing.TB, o *Options, name string) (unblock func()) {
	t.Helper()
	inTheWay := filepath.Join(o.DataPath, name+".diskqueue.000000.dat")
	if err := os.Mkdir(inTheWay, 0o700); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(inTheWay); err != nil {
			t.Error(err)
		}
	}
}

func TestDiskErrorOfOneChannelFailsPublish(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 0
	topic := testTopic(t, o)
	bad, good := channelOf(t, topic, "bad"), channelOf(t, topic, "good")
	unblock := blockDisk(t, o, "t:bad")
	if err := topic.Put(bodies(0, "1")); err == nil || errors.Is(err, ErrExiting) {
		t.Fatalf("published to a broken disk: %v", err)
	}
	if bad.stats().Depth != 0 || good.stats().Depth != 1 || topic.stats("").MessageCount != 0 {
		t.Errorf("depths %d and %d, stats %+v", bad.stats().Depth, good.stats().Depth, topic.stats(""))
	}
	unblock()
	publish(t, topic, "1")
	if bad.stats().Depth != 1 || good.stats().Depth != 2 {
		t.Errorf("depths %d and %d after the repair", bad.stats().Depth, good.stats().Depth)
	}
}

// TestTopicQueueSurvivesItsChannel: messages that the only channel could not store wait for the next one.
func TestTopicQueueSurvivesItsChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		topic := testTopic(t, o)
		publish(t, topic, numberedBodies(1, 5)...)
		o.MemQueueSize = 0
		unblock := blockDisk(t, o, "t:bad")
		channelOf(t, topic, "bad")
		time.Sleep(copyRetry / 2)
		unblock()
		if err := topic.DeleteChannel("bad"); err != nil {
			t.Fatal(err)
		}
		good := channelOf(t, topic, "good")
		time.Sleep(2 * copyRetry)
		wantBodies(t, drain(t, good), numberedBodies(1, 5)...)
	})
}

// TestTopicQueueSurvivesDiskError: acknowledged messages stay in the topic until every channel has stored them, and no
// consumer gets them twice.
func TestTopicQueueSurvivesDiskError(t *testing.T) {
	for name, size := range map[string]int64{"without memory": 0, "with memory for a part": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := testOptions(t)
				topic := testTopic(t, o)
				publish(t, topic, numberedBodies(1, 5)...)
				o.MemQueueSize = size
				unblock := blockDisk(t, o, "t:bad")
				topic.Pause(true)
				good, bad := channelOf(t, topic, "good"), channelOf(t, topic, "bad")
				topic.Pause(false)
				time.Sleep(10 * copyRetry)
				if bad.stats().Depth != 0 || topicDepth(topic) == 0 {
					t.Fatalf("channel has %d, topic %d", bad.stats().Depth, topicDepth(topic))
				}
				publish(t, topic, "6")
				unblock()
				time.Sleep(2 * copyRetry)
				wantBodies(t, drain(t, bad), numberedBodies(1, 6)...)
				wantBodies(t, drain(t, good), numberedBodies(1, 6)...)
			})
		})
	}
}
