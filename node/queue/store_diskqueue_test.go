package queue

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// tightDisk has room for only two large messages in each file of the channels named "tight", until it is freed.
type tightDisk struct {
	files.OS
	freed atomic.Bool
}

type tightFile struct {
	files.Handle
	disk *tightDisk
}

func (d *tightDisk) Open(path string, flags int) (files.Handle, error) {
	f, err := d.OS.Open(path, flags)
	if err != nil || !strings.Contains(path, ":tight.") {
		return f, err
	}
	return tightFile{f, d}, nil
}

func (f tightFile) WriteAt(b []byte, offset int64) (int, error) {
	if !f.disk.freed.Load() && offset+int64(len(b)) > 100_000 {
		return 0, syscall.ENOSPC
	}
	return f.Handle.WriteAt(b, offset)
}

// The disk takes a part of a batch that the node keeps, or offers again.
func TestFullDiskDoublesNothing(t *testing.T) {
	const count = 6
	jobs := func() []message.Message {
		batch := make([]message.Message, count)
		for i := range batch {
			batch[i].Body = strings.Repeat(string(rune('a'+i)), 40_000)
		}
		return batch
	}
	put := func(t *testing.T, topic *Topic, batch []message.Message) {
		if err := topic.Put(batch); err != nil {
			t.Fatal(err)
		}
	}
	failAll := func(t *testing.T, topic *Topic, channel string) {
		s, _ := subscribe(t, channelOf(t, topic, channel), count, Terms{})
		defer s.Close()
		var ids []message.ID
		for _, m := range jobs() {
			put(t, topic, []message.Message{m})
			synctest.Wait()
			ids = append(ids, message.IDs(take(s))...)
		}
		s.SetReady(0)
		requeueAfter(t, s, 0)(ids)
	}
	copyQueued := func(t *testing.T, b *Broker, batch []message.Message) {
		topic := topicOf(t, b, "t")
		topic.Pause(true)
		channelOf(t, topic, "tight")
		put(t, topic, batch)
		topic.Pause(false)
	}
	for name, act := range map[string]func(*testing.T, *Broker){
		"retries":         func(t *testing.T, b *Broker) { failAll(t, topicOf(t, b, "t"), "tight") },
		"the topic queue": func(t *testing.T, b *Broker) { copyQueued(t, b, jobs()) },
		"the topic queue, with a delay": func(t *testing.T, b *Broker) {
			batch := jobs()
			batch[0].Due = time.Now().Add(4 * time.Second).UnixNano()
			copyQueued(t, b, batch)
		},
		"dead letters": func(t *testing.T, b *Broker) {
			channelOf(t, topicOf(t, b, "t"), "tight")
			failAll(t, topicOf(t, b, "source"), "c")
		},
		"dead letters for two channels": func(t *testing.T, b *Broker) {
			channelOf(t, topicOf(t, b, "t"), "tight")
			channelOf(t, topicOf(t, b, "t"), "roomy")
			failAll(t, topicOf(t, b, "source"), "c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o, disk := testOptions(t), &tightDisk{}
				o.Disk, o.MemQueueSize = disk, 0
				b := brokerWithPolicies(t, o, map[string]*policy.Limits{"source": {MaxAttempts: 1, DeadLetter: "t"}})
				act(t, b)
				time.Sleep(3 * time.Second)
				if b.Health() == nil {
					t.Error("the disk has refused nothing")
				}
				disk.freed.Store(true)
				time.Sleep(3 * time.Second)
				for _, c := range b.FindTopic("t").Channels() {
					if got := len(drain(t, c)); got != count {
						t.Errorf("channel %s got %d messages, want %d", c.name, got, count)
					}
				}
			})
		})
	}
}

func TestHealthFollowsTheLastWrite(t *testing.T) {
	o := testOptions(t)
	o.MemQueueSize = 0
	b := loadBroker(t, o)
	bad, good := topicOf(t, b, "bad"), topicOf(t, b, "good")
	unblock := blockDisk(t, o, "bad")
	if err := b.Health(); err != nil {
		t.Fatal(err)
	}
	fail := func() {
		t.Helper()
		if err := bad.Put(bodies(0, "x")); err == nil || b.Health() == nil || err.Error() != b.Health().Error() {
			t.Fatalf("error %v, health %v", err, b.Health())
		}
	}
	fail()
	publish(t, good, "a write to any queue clears it")
	if err := b.Health(); err != nil {
		t.Error(err)
	}
	fail()
	b.options.MemQueueSize = 10
	publish(t, topicOf(t, b, "memory"), "but memory does not")
	if b.Health() == nil {
		t.Error("cleared without a write")
	}
	b.options.MemQueueSize = 0
	unblock()
	publish(t, bad, "x")
	if err := b.Health(); err != nil {
		t.Error(err)
	}
}

// TestFullDisk publishes to a file system of a few pages: acknowledged messages are kept, the others get a clear error,
// and publishing resumes once there is space.
func TestFullDisk(t *testing.T) {
	o := testOptions(t)
	o.DataPath = smallFileSystem(t, 256<<10)
	o.MemQueueSize, o.MaxBytesPerFile = 0, 40<<10
	b := loadBroker(t, o)
	topic := topicOf(t, b, "t")
	channelOf(t, topic, "c")
	body := strings.Repeat("x", 5000)
	acknowledged := map[message.ID]bool{}
	var failure error
	for range 100 {
		batch := bodies(0, body, body)
		if failure = topic.Put(batch); failure != nil {
			break
		}
		acknowledged[batch[0].ID], acknowledged[batch[1].ID] = true, true
	}
	if failure == nil || !strings.Contains(failure.Error(), "no space left") || b.Health() == nil {
		t.Fatalf("error %v, health %v after %d messages", failure, b.Health(), len(acknowledged))
	}
	c := topic.FindChannel("c")
	receive := func(n int) {
		for _, m := range takeFrom(t, c.contents.disk.Queue, n) {
			if len(m.Body) != len(body) {
				t.Errorf("a body of %d bytes", len(m.Body))
			}
			delete(acknowledged, m.ID)
		}
	}
	for c.contents.disk.Depth() > 8 {
		receive(8)
	}
	batch := bodies(0, body, body)
	if err := topic.Put(batch); err != nil || b.Health() != nil {
		t.Errorf("with space again: %v, health %v", err, b.Health())
	}
	acknowledged[batch[0].ID], acknowledged[batch[1].ID] = true, true
	b = reload(t, b)
	c = b.FindTopic("t").FindChannel("c")
	for c.contents.disk.Depth() > 0 {
		receive(8)
	}
	if len(acknowledged) > 0 {
		t.Errorf("%d acknowledged messages were lost", len(acknowledged))
	}
	if bad := filesLike(t, o, "*.bad"); bad != nil {
		t.Errorf("files set aside: %v", bad)
	}
}
