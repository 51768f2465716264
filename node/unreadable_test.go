package node

import (
	"context"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// forbiddenQueues is a disk on which the disk queues of channels named c cannot be opened, until it is mended.
type forbiddenQueues struct {
	testDisk
	mended atomic.Bool
}

func (d *forbiddenQueues) Open(path string, flags int) (files.Handle, error) {
	if strings.Contains(path, "c.diskqueue.") && !d.mended.Load() {
		return nil, fs.ErrPermission
	}
	return d.testDisk.Open(path, flags)
}

// withUnreadableQueue runs a test on a node that cannot read the message x of t/c.
func withUnreadableQueue(t *testing.T, test func(t *testing.T, n *testNode, mend func())) {
	synctest.Test(t, func(t *testing.T) {
		dir, disk := t.TempDir(), new(forbiddenQueues)
		n := newJoiningNode(t, 1, dir, nil)
		n.channel(t, "t", "c")
		n.put(t, "t", "x")
		n.stop()
		n = newNodeOn(t, disk, 1, dir, nil)
		n.Start()
		test(t, n, func() {
			disk.mended.Store(true)
			time.Sleep(time.Minute)
		})
	})
}

func TestAnUnreadableQueueIsNeverIdle(t *testing.T) {
	withUnreadableQueue(t, func(t *testing.T, n *testNode, mend func()) {
		change := policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{"idle-delete": "1s", "channel-idle-delete": "1s"}}
		report, err := n.ChangePolicy(t.Context(), change)
		if warnings := strings.Join(report.Plan().Warnings(), "; "); err != nil || !strings.Contains(warnings, "t/c on 1 cannot be read") {
			t.Errorf("the change warns %q, %v", warnings, err)
		}
		background(t, n.RunIdle)
		go n.IdleChannels.Run(t.Context(), func(context.Context, api.QueueName, api.Dropped) {})
		time.Sleep(time.Minute)
		noError(t, n.intents.Local.Find("t", "c"))
		if mend(); n.intents.Local.Find("t", "c") == nil {
			t.Error("the policy does not apply once the queue is readable")
		}
	})
}

func TestADrainWaitsForAnUnreadableQueue(t *testing.T) {
	withUnreadableQueue(t, func(t *testing.T, n *testNode, mend func()) {
		if n.HoldsNothing() {
			t.Error("the node would stop as empty")
		}
		other := newNode(t, 2)
		d, _ := startDrainer(t, n, other)
		wantToStay(t, d, "t/c cannot be read")
		noError(t, d.Drain(DrainOptions{Timeout: time.Hour}))
		time.Sleep(time.Minute)
		mend()
		<-d.Left()
		wantInChannel(t, "t", "c", "x", other)
	})
}

func TestARaiseReachesAQueueThatBecomesReadable(t *testing.T) {
	withUnreadableQueue(t, func(t *testing.T, n *testNode, mend func()) {
		setPolicy(t, n, n, "t", policy.Policy{"durability": "fsync"})
		time.Sleep(time.Minute)
		if mend(); n.broker.FindTopic("t").NotDurable() > 0 {
			t.Error("the message is in no journal")
		}
		wantInChannel(t, "t", "c", "x", n)
	})
}

func TestAPreviewNamesANodeWhoseReadsFailAndCountsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		setPolicy(t, n, n, "jobs.loaded", inMemory)
		for _, topic := range []string{"jobs.stored", "jobs.loaded"} {
			n.channel(t, topic, "c")
			n.put(t, topic, "x")
		}
		wantPreview := func(warning string, uncounted ...string) {
			t.Helper()
			time.Sleep(time.Minute) // the messages age, and leave the journal's cache
			report, err := n.PreviewPolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "jobs.*", Set: policy.Policy{"message-ttl": "1s"}})
			noError(t, err)
			if got := strings.Join(report.Warnings(), "; "); !strings.HasPrefix(got, warning) || !slices.Equal(report.Uncounted, uncounted) {
				t.Errorf("the preview warns %q and lacks the nodes %q, want %q and %q", got, report.Uncounted, warning, uncounted)
			}
		}
		wantPreview("jobs.loaded, jobs.stored: 2 messages")
		n.disk.failsReads.Store(true)
		wantPreview("jobs.loaded: 1 message", "1")
	})
}
