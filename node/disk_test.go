package node

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// newNodeWithFullDisk returns a node that keeps room for a stop, and has memory for one message in each queue.
func newNodeWithFullDisk(t *testing.T) *testNode {
	n := newNode(t, 1, func(o *Options) {
		noError(t, o.Queues.Close())
		o.Disk = NewDisk(func() (free, total int64) { return 1 << 10, 1 << 30 })
		o.Queues = NewQueues(o.Disk, queue.Options{DataPath: o.Queues.dir, Disk: o.Queues.volume, MemQueueSize: 1, MaxMsgSize: 1 << 20})
		noError(t, o.Queues.Load())
	})
	n.broker = n.o.Queues.Broker
	n.configure(inMemory)
	return n
}

func TestOnlyASidecarsDrainMayTakeTheRoomForAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithFullDisk(t)
		n.channel(t, "t", "full")
		n.put(t, "t", "x")
		n.channel(t, "t", "empty")
		for _, c := range []struct {
			channel               string
			fromPermanent, stored bool
		}{{"full", true, false}, {"empty", true, true}, {"full", false, true}} {
			b := transfer.Batch{Topic: "t", Channel: c.channel, Messages: n.batchOf("y"), Drained: true, FromPermanent: c.fromPermanent}
			if err := n.receiveMoved(b).Err; (err == nil) != c.stored {
				t.Errorf("%+v: got %v", c, err)
			}
		}
	})
}

func TestNodeStaysUnhealthyWhileItsDiskWouldRefuseAPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithFullDisk(t)
		c := n.channel(t, "t", "a")
		n.put(t, "t", "x")
		err := n.publish("y")
		if time.Sleep(time.Minute); err == nil || n.broker.Health() == nil {
			t.Errorf("the publish got %v, and the health is %v", err, n.broker.Health())
		}
		noError(t, c.Empty())
		noError(t, n.broker.Health())
	})
}

func TestRetainedMessagesAreNoBacklogForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100_000
		n := newNode(t, 1)
		n.configure(policy.Policy{"retain": "1h"})
		c := n.channel(t, "t", "a")
		n.put(t, "t", strings.Repeat("x", size))
		noError(t, c.Empty())
		n.put(t, "t", strings.Repeat("y", size))
		if use, err := n.measureUse(); err != nil || use.OnDisk["t"]/size != 2 || use.Waiting["t"]/size != 1 {
			t.Errorf("got %+v and %v", use, err)
		}
	})
}

func TestRescueGoesByTheVitalsOfItsTarget(t *testing.T) {
	const gb = 1 << 30
	for name, c := range map[string]struct {
		free, unsaved int64
		err           error
		moved         int
	}{
		"room":         {free: gb, moved: 1},
		"a full disk":  {},
		"much to save": {free: gb, unsaved: gb},
		"no answer":    {free: gb, err: context.DeadlineExceeded},
	} {
		runInBubble(t, name, func(t *testing.T) {
			from := meshOf(t, inMemory, with("a"), with("a"))[0]
			from.put(t, "t", "x")
			from.disk.failsWrites.Store(true)
			from.broker.Save()
			movedTo, err := from.Rescue(t.Context(), from.broker.BeginRescue(), func(context.Context, string) (api.Vitals, error) {
				return api.Vitals{DiskFree: c.free, DiskTotal: 100 * gb, UnsavedBytes: c.unsaved}, c.err
			})
			if movedTo["2"] != c.moved || (err == nil) != (c.moved > 0) {
				t.Errorf("moved %v: %v", movedTo, err)
			}
		})
	}
}
