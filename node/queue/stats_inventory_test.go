package queue

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// forbiddingDisk refuses to open the files that match a pattern, until it is mended.
type forbiddingDisk struct {
	files.OS
	pattern string
	mended  atomic.Bool
}

func (d *forbiddingDisk) Open(path string, flags int) (files.Handle, error) {
	if matches, _ := filepath.Match(d.pattern, filepath.Base(path)); matches && !d.mended.Load() {
		return nil, fs.ErrPermission
	}
	return d.OS.Open(path, flags)
}

// withEachQueueUnreadable loads a broker with message a in the flight copies of t/c, b in the disk
// queue of that channel, and c in that of its topic. One of the three cannot be read.
func withEachQueueUnreadable(t *testing.T, test func(t *testing.T, b *Broker, disk *forbiddingDisk)) {
	for _, pattern := range []string{"t.*", "t?c.*", "t?c+flight.*"} {
		t.Run(pattern, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old, topic := busyChannel(t)
				topic.Pause(true)
				publish(t, topic, "c")
				succeed(t, old.Save())
				o, disk := testOptions(t), &forbiddingDisk{pattern: pattern}
				o.Disk = disk
				succeed(t, os.CopyFS(o.DataPath, os.DirFS(old.options.DataPath)))
				b := loadBroker(t, o)
				b.FindTopic("t").Pause(false)
				time.Sleep(time.Minute)
				if got := b.Inventory("t", "c").Uncounted; len(got) != 1 || len(b.Uncounted("other", "")) > 0 {
					t.Fatalf("got the uncounted stores %#v, want one of this topic", got)
				}
				test(t, b, disk)
			})
		})
	}
}

func TestAQueueThatBecomesReadableReachesItsWaitingConsumer(t *testing.T) {
	withEachQueueUnreadable(t, func(t *testing.T, b *Broker, disk *forbiddingDisk) {
		s, w := subscribe(t, b.FindTopic("t").FindChannel("c"), 9, Terms{})
		s.Finish(message.IDs(takeBodies(t, s, w, 2)), noFailure(t))
		wantIDs(t, take(s))
		time.Sleep(5 * time.Minute) // until the channel has no timer that could wake it
		disk.mended.Store(true)
		time.Sleep(2 * copyRetry)
		if synctest.Wait(); len(take(s)) != 1 {
			t.Error("the third message is not ready for the consumer")
		}
		if len(b.Uncounted("", "")) > 0 {
			t.Errorf("the count is still incomplete: %v", b.Uncounted("", ""))
		}
	})
}

func TestAStopKeepsAQueueThatWasUnreadable(t *testing.T) {
	withEachQueueUnreadable(t, func(t *testing.T, b *Broker, disk *forbiddingDisk) {
		s, w := subscribe(t, b.FindTopic("t").FindChannel("c"), 1, Terms{})
		takeBodies(t, s, w, 1)
		disk.mended.Store(true)
		succeed(t, b.Save())
		got := drain(t, reload(t, b).FindTopic("t").FindChannel("c"))
		slices.Sort(got)
		wantBodies(t, slices.Compact(got), "a", "b", "c")
	})
}

func TestAnUnreadableQueueCanBeDeleted(t *testing.T) {
	withEachQueueUnreadable(t, func(t *testing.T, b *Broker, disk *forbiddingDisk) {
		succeed(t, b.DeleteTopic("t"))
		disk.mended.Store(true)
		time.Sleep(time.Minute)
		wantDelivered(t, b, "t")
	})
}
