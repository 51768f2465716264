package node

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// This file has what tests need to make a node fail, and to see what has become of its messages.

// testDisk is a real disk that fails on demand. It skips the syncs, because no test here cuts the power.
type testDisk struct {
	files.OS
	failsReads, failsWrites, failsSyncs atomic.Bool
}

func (d *testDisk) Open(path string, flags int) (files.Handle, error) {
	h, err := d.OS.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return testFile{h, d}, nil
}

func (*testDisk) MakeDir(dir string) error { return os.MkdirAll(dir, 0o700) }
func (*testDisk) SyncDir(string) error     { return nil }

type testFile struct {
	files.Handle
	disk *testDisk
}

func (f testFile) ReadAt(b []byte, offset int64) (int, error) {
	if f.disk.failsReads.Load() {
		return 0, errDisk
	}
	return f.Handle.ReadAt(b, offset)
}

func (f testFile) WriteAt(b []byte, offset int64) (int, error) {
	if f.disk.failsWrites.Load() {
		return 0, errDisk
	}
	return f.Handle.WriteAt(b, offset)
}

func (f testFile) Sync() error {
	if f.disk.failsSyncs.Load() {
		return errDisk
	}
	return nil
}

var errDisk = errors.New("the disk has failed")

// trouble keeps one node from storing the durable messages of another.
type trouble struct {
	name string

	// set begins or ends the trouble.
	set func(from, to *testNode, on bool)
}

var (
	linkIsCut  = trouble{"the link is cut", func(from, _ *testNode, on bool) { from.mesh.streams.cut.Store(on) }}
	linkHangs  = trouble{"the link hangs", func(from, _ *testNode, on bool) { from.mesh.streams.swallows.Store(on) }}
	writesFail = trouble{"the target cannot write", func(_, to *testNode, on bool) { to.disk.failsWrites.Store(on) }}
	syncsFail  = trouble{"the target cannot sync", func(_, to *testNode, on bool) { to.disk.failsSyncs.Store(on) }}

	targetDrains = refusal("the target drains", queue.ErrDraining)
	targetStops  = refusal("the target stops", queue.ErrExiting)
	targetIsFull = refusal("the target is full", queue.ErrFull)

	allTroubles = []trouble{linkIsCut, linkHangs, targetDrains, targetStops, targetIsFull, writesFail, syncsFail}
)

func refusal(name string, reason error) trouble {
	return trouble{name, func(_, to *testNode, on bool) {
		if on {
			to.broker.Refuse(reason)
		} else {
			to.broker.Refuse(nil)
		}
	}}
}

// recovery is the time in which a node tries its disk again, and repeats what has failed.
const recovery = 3 * time.Second

// link lets two nodes call each other and open streams.
func link(t *testing.T, a, b *testNode) {
	t.Helper()
	synctest.Wait()
	a.neighbour.set(b)
	b.neighbour.set(a)
	a.reach(b)
	b.reach(a)
	syncRegistries(t, a, b)
	synctest.Wait()
}

// background runs a loop until the test ends.
func background(t *testing.T, loop func(context.Context) error) {
	ended := make(chan error)
	go func() { ended <- loop(t.Context()) }()
	t.Cleanup(func() { noError(t, <-ended) })
}

// startGossip keeps the registries of some nodes up to date.
func startGossip(t *testing.T, nodes ...*testNode) {
	background(t, func(ctx context.Context) error {
		for sleep.For(ctx, 100*time.Millisecond) {
			syncRegistries(t, nodes...)
		}
		return nil
	})
}

// linkedPair returns two linked nodes with a policy in their config files. The first has the channels a and b of topic t.
func linkedPair(t *testing.T, p policy.Policy) (from, to *testNode) {
	t.Helper()
	all := meshOf(t, p, with("a", "b"), holder{})
	link(t, all[0], all[1])
	return all[0], all[1]
}

// lead gives a node a journal that stands for one with three replicas, and that takes its publishes.
func (n *testNode) lead(t *testing.T, own bool) {
	t.Helper()
	const id = "00000000000000aa"
	j, err := journal.Open(journal.Options{Dir: t.TempDir(), Disk: &n.disk, Clock: n.broker.Clock(), Log: slog.New(slog.DiscardHandler)})
	noError(t, err)
	t.Cleanup(func() { noError(t, j.Close()) })
	noError(t, n.o.Queues.Journals.AddJournal(id, j, 3, own))
	n.o.Queues.Journals.PublishTo(map[int]string{3: id}, id)
}

// batchOf returns a message for each word; "word@1h" is deferred by an hour.
func (n *testNode) batchOf(words ...string) (batch []message.Message) {
	for _, w := range words {
		body, delay, _ := strings.Cut(w, "@")
		m := message.Message{Body: body}
		if d, err := time.ParseDuration(delay); err == nil {
			m.Due = n.broker.Clock().Now() + int64(d)
		}
		batch = append(batch, m)
	}
	return batch
}

// consume finishes all that some nodes deliver of a channel now, and returns the bodies, sorted and without duplicates.
// It creates no queue, because that could bring stranded messages back.
func consume(t *testing.T, topic, channel string, nodes ...*testNode) (bodies []string) {
	t.Helper()
	for _, n := range nodes {
		if n.intents.Local.Find(topic, channel) != nil {
			continue
		}
		s := subscribe(t, n.broker.FindTopic(topic).FindChannel(channel))
		for batch := take(s); len(batch) > 0; batch = take(s) {
			for _, m := range batch {
				bodies = append(bodies, m.Body)
			}
			s.Finish(message.IDs(batch), func(_ int, err error) { t.Error(err) })
		}
		s.Close()
	}
	slices.Sort(bodies)
	return slices.Compact(bodies)
}

// take returns the next messages of a consumer, once its node has read them.
func take(s *queue.Subscription) []message.Message {
	synctest.Wait()
	return s.Take(make([]message.Message, 0, 100))
}

// wantDelivered checks that some nodes together deliver the words of want, and no others, in the channels a and b of topic t.
func wantDelivered(t *testing.T, want string, nodes ...*testNode) {
	t.Helper()
	for _, channel := range []string{"a", "b"} {
		wantInChannel(t, "t", channel, want, nodes...)
	}
}

func wantInChannel(t *testing.T, topic, channel, want string, nodes ...*testNode) {
	t.Helper()
	if got := consume(t, topic, channel, nodes...); !slices.Equal(got, slices.Sorted(strings.FieldsSeq(want))) {
		t.Errorf("%s:%s has delivered %.20q, want %.200q", topic, channel, got, want)
	}
}
