package queue

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// wantGoroutines fails if there are more than limit once those that are ending have ended.
func wantGoroutines(t testing.TB, limit int) {
	t.Helper()
	for range 100000 {
		if runtime.NumGoroutine() <= limit {
			return
		}
		runtime.Gosched()
	}
	t.Errorf("%d goroutines, want %d", runtime.NumGoroutine(), limit)
}

// TestManyTopics: ten thousand topics with two channels each load quickly, need no goroutine while idle and are created
// without writing nsqd.dat each time.
func TestManyTopics(t *testing.T) {
	topics := 10000
	if raceDetector || testing.Short() {
		topics = 500
	}
	o := testOptions(t)
	b := New(*o)
	if err := b.Load(); err != nil {
		t.Fatal(err)
	}
	var writes int // rises while metadata.mu is held
	snapshot := b.metadata.snapshot
	b.metadata.snapshot = func() []metaTopic { writes++; return snapshot() }
	ctx, stop := context.WithCancel(t.Context())
	var run sync.WaitGroup
	run.Go(func() { b.Run(ctx) })
	for i := range topics {
		topic := topicOf(t, b, fmt.Sprint("t", i))
		channelOf(t, topic, "a")
		channelOf(t, topic, "b")
	}
	stop()
	run.Wait()
	if writes > topics/10 {
		t.Errorf("nsqd.dat was written %d times", writes)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	before, start := runtime.NumGoroutine(), time.Now()
	b = loadBroker(t, o)
	t.Logf("loaded %d topics in %v; nsqd.dat was written %d times before", topics, time.Since(start), writes)
	if n := len(b.Topics()); n != topics {
		t.Errorf("%d topics", n)
	}
	wantGoroutines(t, before)
}

// TestIdleDiskQueuesHaveNoGoroutine: queues that hold messages on disk cost no goroutine either, and load without being opened.
func TestIdleDiskQueuesHaveNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MemQueueSize, o.SyncTimeout = 0, time.Second
		b := loadBroker(t, o)
		before := runtime.NumGoroutine()
		for i := range 20 {
			topic := topicOf(t, b, fmt.Sprint("t", i))
			channelOf(t, topic, "a")
			channelOf(t, topic, "b")
			publish(t, topic, "1", "2")
		}
		time.Sleep(time.Minute)
		wantGoroutines(t, before)
		b = reload(t, b)
		wantGoroutines(t, before)
		wantBodies(t, drain(t, b.FindTopic("t7").FindChannel("b")), "1", "2")
	})
}

// TestMessagesStayOnDiskWithoutConsumers: a consumer that has gone must not have messages read ahead, where a kill would lose them.
func TestMessagesStayOnDiskWithoutConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		o.MemQueueSize = 0
		topic := testTopic(t, o)
		c := channelOf(t, topic, "c")
		s, _ := subscribe(t, c, 100, Terms{})
		publish(t, topic, "1")
		time.Sleep(time.Second)
		s.Finish(message.IDs(take(s)), noFailure(t))
		take(s)
		s.Close()
		publish(t, topic, "2", "3")
		time.Sleep(time.Second)
		if got := c.stats().BackendDepth; got != 2 {
			t.Errorf("%d on disk, want 2", got)
		}
	})
}

// TestOverloadKeepsMemoryBounded publishes twice as much as is consumed, sixteen times what may be in memory.
func TestOverloadKeepsMemoryBounded(t *testing.T) {
	if raceDetector {
		t.Skip("measures memory")
	}
	const bound, size, batch = 4 << 20, 4 << 10, 32
	const slack = 2 << 20 // buffers of the disk queue and what the test itself holds
	o := testOptions(t)
	o.MemQueueBytes, o.SyncEvery = bound, 2500
	topic := testTopic(t, o)
	c := channelOf(t, topic, "c")
	s, _ := subscribe(t, c, batch, Terms{})
	before, limit := heapInUse(), int64(0)
	into := make([]message.Message, 0, batch)
	for round := range 16 * bound / (batch * size) {
		slab := strings.Repeat("x", batch*size) // as a connection hands over what arrived together
		messages := make([]message.Message, batch)
		for i := range messages {
			messages[i].Body = slab[i*size : (i+1)*size]
		}
		if err := topic.Put(messages); err != nil {
			t.Fatal(err)
		}
		s.Finish(message.IDs(s.Take(into[:0:batch/2])), noFailure(t))
		if round%64 == 63 {
			limit = max(limit, heapInUse()-before)
		}
	}
	if limit > bound*12/10+slack {
		t.Errorf("%d bytes in memory, where %d are allowed", limit, bound)
	}
	if c.stats().BackendDepth == 0 {
		t.Error("nothing went to disk: this was no overload")
	}
}
