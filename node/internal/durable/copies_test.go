package durable

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// syncWatch is a disk that knows which files have messages that were not synced.
type syncWatch struct {
	files.OS
	unsynced sync.Map
}

type watchedFile struct {
	files.Handle
	disk *syncWatch
	path string
}

const watchedBody = "an old message"

func (d *syncWatch) Open(path string, flags int) (files.Handle, error) {
	f, err := d.OS.Open(path, flags)
	return watchedFile{f, d, path}, err
}

func (*syncWatch) SyncDir(string) error { return nil }

func (f watchedFile) WriteAt(b []byte, offset int64) (int, error) {
	if bytes.Contains(b, []byte(watchedBody)) {
		f.disk.unsynced.Store(f.path, true)
	}
	return f.Handle.WriteAt(b, offset)
}

func (f watchedFile) Sync() error {
	f.disk.unsynced.Delete(f.path)
	return nil
}

func TestCopiesAreSyncedAtOnce(t *testing.T) {
	old := func() []message.Message { return []message.Message{{ID: 1, Timestamp: 1, Body: watchedBody}} }
	type setup struct {
		*testing.T
		b  *testBroker
		tp *queue.Topic
		c  *queue.Channel
	}
	for name, move := range map[string]func(setup){
		"drained to a topic":      func(s setup) { must(s.T, s.tp.Accept(old())) },
		"drained to a channel":    func(s setup) { must(s.T, s.c.Accept(old())) },
		"letters of another node": func(s setup) { must(s.T, s.tp.AcceptLetters(old())) },
		"moved by a user":         func(s setup) { must(s.T, s.b.Republish(queue.Again{Topic: "t", Messages: old()})) },
		"raised": func(s setup) {
			must(s.T, s.c.Accept(old()))
			s.b.setDurability(policy.OnDisk)
		},
		"raised without a channel": func(s setup) {
			must(s.T, topicOf(s.T, s.b, "waits").Accept(old()))
			s.b.setDurability(policy.OnDisk)
		},
		"passed by a drop": func(s setup) {
			must(s.T, s.c.Accept(append(slices.Repeat(old(), 100), message.Message{ID: 2, Body: "bad"})))
			_, err := s.b.Withdraw(s.tp, s.c, queue.Withdrawal{IDs: []message.ID{2}})
			must(s.T, err)
		},
	} {
		for _, limits := range []policy.Limits{{}, {Durability: policy.OnDisk}} {
			synctest.Test(t, func(t *testing.T) {
				disk := &syncWatch{}
				b := durableBroker(t, t.TempDir(), limits, func(o *queue.Options) { o.Disk, o.MemQueueSize = disk, 0 })
				tp, c := durableChannel(t, b, "t", "c")
				move(setup{t, b, tp, c})
				synctest.Wait()
				for path := range disk.unsynced.Range {
					t.Errorf("%s: a power cut would lose the copy in %s", name, path)
				}
			})
		}
	}
}

func TestMovedMessagesFinishNoOthersWithTheirIDs(t *testing.T) {
	named := func(timestamp int64, bodies ...string) (batch []message.Message) {
		for i, body := range bodies {
			batch = append(batch, message.Message{ID: message.ID(i + 1), Timestamp: timestamp, Body: body})
		}
		return batch
	}
	for name, move := range map[string]func(*testing.T, *testBroker, *queue.Topic, *queue.Channel){
		"dead letters of two logs": func(t *testing.T, _ *testBroker, tp *queue.Topic, c *queue.Channel) {
			must(t, tp.Accept(named(1, "bad", "good")))
			must(t, c.Accept(named(2, "good", "bad")))
			s := subscribe(t, c, 4)
			bad := slices.DeleteFunc(takeBodies(t, s, 4), func(m message.Message) bool { return m.Body != "bad" })
			s.Requeue(message.IDs(bad), make([]time.Duration, 2), noFailure(t))
		},
		"waiting behind messages in flight": func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
			must(t, tp.Accept(named(1, "good", "good")))
			takeBodies(t, subscribe(t, c, 2), 2)
			must(t, tp.Accept(named(2, "bad", "bad")))
			_, err := b.Withdraw(tp, c, queue.Withdrawal{To: "dead", IDs: []message.ID{1, 2}})
			must(t, err)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			b := durableBroker(t, dir, policy.Limits{Durability: policy.OnDisk, MaxAttempts: 1, DeadLetter: "dead"})
			tp, c := durableChannel(t, b, "t", "c")
			move(t, b, tp, c)
			synctest.Wait()
			must(t, b.Close())

			b = durableBroker(t, dir, policy.Limits{Durability: policy.OnDisk}, withoutClaims)
			if _, c = durableChannel(t, b, "t", "c"); c.Depth() != 2 {
				t.Errorf("%s: %d messages are left, want 2", name, c.Depth())
			} else if _, got := consumeBodies(t, c, 2); slices.Contains(got, "bad") {
				t.Errorf("%s: %q are left", name, got)
			}
		})
	}
}

// fullForChannels is a disk without room for the channel c.
type fullForChannels struct{ files.OS }

func (d fullForChannels) Open(path string, flags int) (files.Handle, error) {
	if flags&os.O_CREATE != 0 && strings.Contains(path, queue.QueueName("t", "c")) {
		return nil, syscall.ENOSPC
	}
	return d.OS.Open(path, flags)
}

func TestTopicKeepsItsBatchOnDiskUntilTheChannelHasIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := durableBroker(t, t.TempDir(), policy.Limits{}, func(o *queue.Options) {
			o.Disk, o.MemQueueSize, o.SyncEvery = fullForChannels{}, 0, 1
		})
		putBodies(t, topicOf(t, b, "t"), numbers(0, 3)...)
		durableChannel(t, b, "t", "c")
		synctest.Wait()
		for _, dir := range []string{crashedDataDir(t, b), b.js.dir} {
			_, c := durableChannel(t, durableBroker(t, dir, policy.Limits{}), "t", "c")
			if synctest.Wait(); c.Depth() != 3 {
				t.Errorf("%d messages are left, want 3", c.Depth())
			}
		}
	})
}
