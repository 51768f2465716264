package transfer

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// sparing returns the report of a disk that has some bytes beyond its margin.
func sparing(bytes int64) diskspace.Report {
	return diskspace.Report{Free: 100<<20 + bytes, Total: 1600 << 20}
}

func roomyDisk(context.Context, string) (diskspace.Report, error) { return sparing(1 << 30), nil }

func silentDisk(ctx context.Context, _ string) (diskspace.Report, error) {
	<-ctx.Done()
	return diskspace.Report{}, ctx.Err()
}

// failToSave begins a stop on a failing disk.
func (n *testNode) failToSave() *queue.Rescue {
	n.Disk.Fail(testdisk.Write, "*")
	if n.Broker.Save() == nil {
		n.mesh.t.Fatal("the save has succeeded")
	}
	return n.Broker.BeginRescue()
}

// wantRescue stops a node on a failing disk, checks how many messages move and the error, and returns the time taken.
func (n *testNode) wantRescue(ask AskDisk, want int, wantErr error) time.Duration {
	t := n.mesh.t
	t.Helper()
	unsaved, began := n.failToSave(), time.Now()
	movedTo, err := n.Rescue(t.Context(), unsaved, ask)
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
		"the reserve":             func(_ *testMesh, from *testNode) { from.Limits.Durability = policy.OnDisk },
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

func TestRescuedBatchKeepsItsSafetyAndItsOrigins(t *testing.T) {
	inMesh(t, "of a topic that is not listed yet", func(t *testing.T, m *testMesh) {
		from, to, batch := m.add(permanent), m.add(permanent), oneMessage()
		m.Check(from.topic().Put(batch))
		from.Broker.LearnLetters([]queue.Letter{letterOf(batch[0].ID)})
		from.Limits.Durability = policy.OnDisk
		from.wantRescue(roomyDisk, 1, nil)
		if b := to.latest.Load(); b.Safety != from.Limits.Safety() || !b.HasLetters {
			t.Errorf("the target got %+v", b)
		}
	})
}

func TestRescueUsesTheRoomThatATargetHas(t *testing.T) {
	const size = queue.MoveBytes // so each message is a batch
	roomForOne := func(context.Context, string) (diskspace.Report, error) {
		disk := sparing(size * 5 / 2)
		disk.Claimed = size
		return disk, nil
	}
	inMesh(t, "for one batch after another, whatever other hosts need", func(t *testing.T, m *testMesh) {
		from, _, _ := m.add(permanent, "a"), m.add(permanent, "a"), m.add(registry.Node{Hostname: "other", Sidecar: true})
		from.put(3, strings.Repeat("x", size))
		from.wantRescue(roomForOne, 3, nil)
	})
	inMesh(t, "and no more for a topic without channels", func(t *testing.T, m *testMesh) {
		from, _ := m.add(permanent), m.add(permanent)
		from.Registry.SetTopic("t", registry.Topic{})
		from.put(1, strings.Repeat("x", 2*size))
		from.wantRescue(roomForOne, 0, errNoRoomToSpare)
	})
}

// The batches are full, so the second one waits until the first has failed.
func TestRescueGivesUpItsOnlyTargetOnlyAfterATimeout(t *testing.T) {
	for name, c := range map[string]struct {
		delay time.Duration
		want  int
	}{"a refusal": {time.Second, 1}, "no answer": {time.Hour, 0}} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			from, to := m.add(permanent, "a", "b"), m.add(permanent, "a", "b")
			var batches atomic.Int64
			to.answer = func(Batch) error {
				if batches.Add(1) > 1 {
					return nil
				}
				sleep.For(t.Context(), c.delay)
				return queue.ErrFull
			}
			from.put(1, fullBatch[0].Body)
			unsaved := from.failToSave()
			movedTo, err := from.Rescue(t.Context(), unsaved, roomyDisk)
			if _, moved, _ := unsaved.Result(); err == nil || movedTo[to.Name] != c.want || int(moved) != c.want {
				t.Errorf("%d messages have left, to %v, with %v; want %d and an error", moved, movedTo, err, c.want)
			}
		})
	}
}

func TestRescueEndsAtItsDeadline(t *testing.T) {
	inMesh(t, "with a node left to ask", func(t *testing.T, m *testMesh) {
		from, first, _ := m.add(permanent, "a"), m.add(permanent, "a"), m.add(permanent)
		from.put(1, "x")
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		var asked atomic.Int64
		_, err := from.Rescue(ctx, from.failToSave(), func(_ context.Context, node string) (diskspace.Report, error) {
			if ctx.Err() != nil {
				t.Error("a node is asked after the deadline")
			}
			if node == first.ID && asked.Add(1) > 1 {
				cancel(context.DeadlineExceeded)
			}
			return sparing(0), nil
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRescueSendsABatchAgainIfItsStreamBreaks(t *testing.T) {
	inMesh(t, "at the second batch", func(t *testing.T, m *testMesh) {
		from, to := m.add(permanent, "a"), m.add(permanent, "a")
		var batches atomic.Int64
		to.answer = func(Batch) error {
			if batches.Add(1) == 2 {
				to.BreakStreams()
				return queue.ErrFull
			}
			return nil
		}
		from.put(2, fullBatch[0].Body)
		from.wantRescue(roomyDisk, 2, nil)
	})
}
