package transfer

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/diskspace"
	"github.com/nsqmesh/nsqmesh/node/internal/testdisk"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

var permanent = registry.Node{}

// sparing returns the report of a disk that has some bytes beyond its margin.
func sparing(bytes int64) diskspace.Report {
	return diskspace.Report{Free: 100<<20 + bytes, Total: 1600 << 20}
}

func roomyDisk(context.Context, string) (diskspace.Report, error) { return sparing(1 << 30), nil }

func silentDisk(ctx context.Context, _ string) (diskspace.Report, error) {
	<-ctx.Done()
	return diskspace.Report{}, ctx.Err()
}

// wantRescue stops a node on a failing disk, checks how many messages move and the error, and returns the time taken.
func (n *testNode) wantRescue(ask AskDisk, want int, wantErr error) time.Duration {
	t := n.mesh.t
	t.Helper()
	n.disk.Fail(testdisk.Write, "*")
	if n.o.Broker.Save() == nil {
		t.Fatal("the save has succeeded")
	}
	began := time.Now()
	movedTo, err := n.Rescue(t.Context(), n.o.Broker.BeginRescue(), ask)
	var counted, received int
	for _, moved := range movedTo {
		counted += moved
	}
	for _, other := range n.mesh.nodes {
		received += int(other.received.Load())
	}
	if counted != want || received != want || !errors.Is(err, wantErr) {
		t.Errorf("%d messages were counted and %d received, with %v; want %d with %v", counted, received, err, want, wantErr)
	}
	return time.Since(began)
}

func inMesh(t *testing.T, name string, test func(*testing.T, *testMesh)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, newMesh(t)) }) })
}

func TestRescueChoosesOnlyNodesThatItDoesNotHarm(t *testing.T) {
	for name, c := range map[string]struct {
		target   registry.Node
		channels []string
		inTopic  bool
		want     int
		err      error
	}{
		"with both channels":            {channels: []string{"a", "b"}, want: 2},
		"without the topic":             {want: 2},
		"with one channel":              {channels: []string{"a"}, want: 1, err: errWouldSpread},
		"with one channel of the topic": {channels: []string{"a"}, inTopic: true, err: errWouldSpread},
		"a sidecar":                     {target: registry.Node{Sidecar: true}, err: ErrNoTarget},
		"one that stops too":            {target: registry.Node{Draining: true, Stopping: true}, err: ErrNoTarget},
	} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			from := m.add(permanent, "a", "b")
			m.add(c.target, c.channels...).answer = func(b Batch) error {
				if !b.Drained {
					t.Error("the batch is not that of a drain, so drop-oldest would drop others for it")
				}
				return nil
			}
			from.topic().Pause(c.inTopic)
			from.put(1, "x")
			if took := from.wantRescue(roomyDisk, c.want, c.err); took > 0 {
				t.Errorf("the rescue has waited for %v", took)
			}
		})
	}
}

func TestRescueCountsAllThatNeedsATargetsDisk(t *testing.T) {
	const size = 1000
	for name, prepare := range map[string]func(m *testMesh, from *testNode){
		"nothing else":            nil,
		"a copy for each channel": func(_ *testMesh, from *testNode) { from.topic().Pause(true) },
		"a sidecar on its host":   func(m *testMesh, _ *testNode) { m.add(registry.Node{Sidecar: true}) },
		"the reserve":             func(_ *testMesh, from *testNode) { from.limits.Durability = policy.OnDisk },
		"another node that stops": func(m *testMesh, _ *testNode) {
			m.add(registry.Node{Hostname: "other", Draining: true, Stopping: true})
		},
	} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			from, _ := m.add(permanent, "a"), m.add(permanent, "a", "b")
			want, wantErr := 1, error(nil)
			if prepare != nil {
				prepare(m, from)
				want, wantErr = 0, errNoRoomToSpare
			}
			from.put(1, strings.Repeat("x", size))
			from.wantRescue(func(context.Context, string) (diskspace.Report, error) {
				disk := sparing(size * 5 / 2)
				disk.Claimed = size
				return disk, nil
			}, want, wantErr)
		})
	}
}

func TestRescueAsksForTheDiskBeforeEachBatch(t *testing.T) {
	inMesh(t, "it fills up", func(t *testing.T, m *testMesh) {
		from, to := m.add(permanent, "a"), m.add(permanent, "a")
		from.put(queue.MoveMessages+1, "x")
		from.wantRescue(func(ctx context.Context, node string) (diskspace.Report, error) {
			if to.received.Load() > 0 {
				return sparing(0), nil
			}
			return roomyDisk(ctx, node)
		}, queue.MoveMessages, errNoRoomToSpare)
	})
}

func TestSilentNodesCostARescueOneTimeout(t *testing.T) {
	const messages = 3 * queue.MoveMessages
	inMesh(t, "all from the beginning", func(t *testing.T, m *testMesh) {
		from, _, _ := m.add(permanent, "a"), m.add(permanent), m.add(permanent)
		from.put(1, "x")
		if took := from.wantRescue(silentDisk, 0, context.DeadlineExceeded); took > time.Second {
			t.Errorf("the rescue took %v", took)
		}
	})
	for name, c := range map[string]struct {
		reports int64
		want    time.Duration
	}{"at the roll call": {0, rollCallTimeout}, "when asked again": {1, publishTimeout}, "at a batch": {messages, publishTimeout}} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			from, first, _ := m.add(permanent, "a"), m.add(permanent, "a"), m.add(permanent)
			first.answer = func(Batch) error {
				<-t.Context().Done()
				return queue.ErrExiting
			}
			from.put(messages, "x")
			var asked atomic.Int64
			took := from.wantRescue(func(ctx context.Context, node string) (diskspace.Report, error) {
				if m.nodes[node] == first && asked.Add(1) > c.reports {
					return silentDisk(ctx, node)
				}
				return roomyDisk(ctx, node)
			}, messages, nil)
			if took > c.want {
				t.Errorf("the rescue took %v, want %v", took, c.want)
			}
		})
	}
}

func TestRescueSendsNothingOfADeletedQueue(t *testing.T) {
	inMesh(t, "while its batch waits", func(t *testing.T, m *testMesh) {
		from, _ := m.add(permanent, "a"), m.add(permanent, "a")
		from.put(1, "x")
		from.o.ShareDeletes = func(context.Context, string, string, []string) error {
			_ = from.topic().DeleteChannel("a") // its disk is failing
			return nil
		}
		from.wantRescue(roomyDisk, 0, queue.ErrExiting)
	})
}
