package queue

import (
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// withEachQueueUnreadable loads a broker with message a in the flight copies of t/c, b in the disk
// queue of that channel, and c in that of its topic. One of the three cannot be read.
func withEachQueueUnreadable(t *testing.T, test func(t *testing.T, b *Broker, disk *testdisk.Disk)) {
	for _, pattern := range []string{"t.*", "t?c.*", "t?c+flight.*"} {
		t.Run(pattern, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old, topic := busyChannel(t)
				topic.Pause(true)
				publish(t, topic, "c")
				succeed(t, old.Save())
				o := testOptions(t)
				diskOf(o).Fail(testdisk.Open, pattern)
				succeed(t, os.CopyFS(o.DataPath, os.DirFS(old.options.DataPath)))
				b := loadBroker(t, o)
				b.FindTopic("t").Pause(false)
				time.Sleep(time.Minute)
				if got := b.Inventory("t", "c").Uncounted; len(got) != 1 || len(b.Uncounted("other", "")) > 0 {
					t.Fatalf("got the uncounted stores %#v, want one of this topic", got)
				}
				test(t, b, diskOf(o))
			})
		})
	}
}

func TestAQueueThatBecomesReadableReachesItsWaitingConsumer(t *testing.T) {
	withEachQueueUnreadable(t, func(t *testing.T, b *Broker, disk *testdisk.Disk) {
		s, w := subscribe(t, b.FindTopic("t").FindChannel("c"), 9, Terms{})
		s.Finish(message.IDs(takeBodies(t, s, w, 2)), noFailure(t))
		wantIDs(t, take(s))
		time.Sleep(5 * time.Minute) // until the channel has no timer that could wake it
		disk.Mend()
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
	withEachQueueUnreadable(t, func(t *testing.T, b *Broker, disk *testdisk.Disk) {
		s, w := subscribe(t, b.FindTopic("t").FindChannel("c"), 1, Terms{})
		takeBodies(t, s, w, 1)
		disk.Mend()
		succeed(t, b.Save())
		got := drain(t, reload(t, b).FindTopic("t").FindChannel("c"))
		slices.Sort(got)
		wantBodies(t, slices.Compact(got), "a", "b", "c")
	})
}

func TestAnUnreadableQueueCanBeDeleted(t *testing.T) {
	withEachQueueUnreadable(t, func(t *testing.T, b *Broker, disk *testdisk.Disk) {
		succeed(t, b.DeleteTopic("t"))
		disk.Mend()
		time.Sleep(time.Minute)
		wantDelivered(t, b, "t")
	})
}

func TestUnreadableQueueAndLeaderlessJournalAreNotSafe(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		s.fill("a", "b")
		s.restart(func(o *Options) {
			diskOf(o).Fail(testdisk.Open, "t?c.*")
			o.UncountedJournals = func() api.UncountedStores { return api.UncountedStores{{Cause: api.StoreNoQuorum}} }
		})
		s.setPolicy("replicas=3")
		if got := s.Inventory("", "").Uncounted; len(got) != 2 || s.topic().IsReplicated() {
			t.Errorf("got the uncounted stores %#v, and IsReplicated returns %v", got, s.topic().IsReplicated())
		}
	})
}

// A node with a full disk cannot create channels, and must still be able to drain.
func TestNewChannelThatFailsToOpenHidesNothing(t *testing.T) {
	inScene(t, "durability=fsync", func(t *testing.T, s *scene) {
		s.fill("a", "b")
		s.disk.Fail(testdisk.Write, "*")
		if err := s.topic().AddChannels([]string{"new"}); err == nil || len(s.Uncounted("", "")) > 0 {
			t.Errorf("got the error %v and the uncounted stores %#v", err, s.Uncounted("", ""))
		}
	})
}
