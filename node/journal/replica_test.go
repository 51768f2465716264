package journal

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// group is a fake raft group that commits the leader's entries at once. Other members get entries a little later, or a
// snapshot if the log no longer has them.
type group struct {
	t         *testing.T
	o         Options
	rnd       *rand.Rand
	mu        sync.Mutex
	entries   [][]byte      // the first has index 1
	roundTrip time.Duration // of each entry
	members   []*groupMember
}

type groupMember struct {
	group   *group
	dir     string
	machine *Replica

	applying sync.Mutex // held while the machine is called, as raft does
	applied  int
	snapshot []byte
	at       int // index of the snapshot

	mu   sync.Mutex
	dead bool
}

func newGroup(t *testing.T, seed uint64, o Options) *group {
	g := &group{t: t, o: o, rnd: rand.New(rand.NewPCG(seed, 8))}
	for range 3 {
		m := &groupMember{group: g, dir: t.TempDir()}
		g.members = append(g.members, m)
		m.start()
	}
	t.Cleanup(func() {
		for _, m := range g.members {
			_ = m.machine.Close()
		}
	})
	return g
}

func (m *groupMember) start() {
	o := m.group.o
	o.Dir, o.Log = m.dir, slog.New(slog.NewTextHandler(m.group.t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	_, err := OpenReplica(ReplicaOptions{Options: o, Member: func(r *Replica) (Member, error) {
		m.dead, m.machine, m.applied = false, r, m.at
		if m.snapshot != nil {
			return m, r.Restore(bytes.NewReader(m.snapshot))
		}
		return m, nil
	}})
	if err != nil {
		m.group.t.Fatal(err)
	}
}

// apply brings the machine up to an entry.
func (m *groupMember) apply(through int) {
	m.applying.Lock()
	defer m.applying.Unlock()
	for m.applied < through {
		m.group.mu.Lock()
		entry := bytes.Clone(m.group.entries[m.applied])
		m.group.mu.Unlock()
		m.applied++
		if err := m.machine.Apply(uint64(m.applied), entry); err != nil {
			m.group.t.Error(err)
		}
	}
}

func (m *groupMember) isDead() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.dead
}

func (m *groupMember) Append(entry []byte) (uint64, error) {
	if m.isDead() {
		return 0, errors.New("this node is dead")
	}
	g := m.group
	time.Sleep(g.roundTrip)
	g.mu.Lock()
	g.entries = append(g.entries, bytes.Clone(entry))
	index := len(g.entries)
	lag := g.rnd.IntN(5)
	g.mu.Unlock()
	for _, other := range g.members {
		if other == m {
			other.apply(index)
		} else if !other.isDead() {
			other.apply(max(0, index-lag))
		}
	}
	return uint64(index), nil
}

func (*groupMember) Trim() error     { return nil }
func (*groupMember) Confirmed() bool { return true }

func (m *groupMember) CatchUp(context.Context) error {
	m.group.mu.Lock()
	last := len(m.group.entries)
	m.group.mu.Unlock()
	m.apply(last)
	return nil
}

func (m *groupMember) Save() error {
	m.applying.Lock()
	write, err := m.machine.Capture()
	at := m.applied
	m.applying.Unlock()
	var b bytes.Buffer
	if err == nil {
		err = write(&b)
	}
	if err == nil {
		m.mu.Lock()
		m.snapshot, m.at = b.Bytes(), at
		m.mu.Unlock()
	}
	return err
}

func (m *groupMember) Fail(err error) { m.group.t.Errorf("member failed: %v", err) }

func (m *groupMember) Close() error { return nil }

// portable returns the last snapshot as another node gets it.
func (m *groupMember) portable() ([]byte, int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.snapshot == nil {
		return nil, 0 // the whole log is there
	}
	size, state, err := m.machine.Portable(int64(len(m.snapshot)), io.NopCloser(bytes.NewReader(m.snapshot)))
	if err != nil {
		m.group.t.Fatal(err)
	}
	b, err := io.ReadAll(state)
	if err != nil || int64(len(b)) != size {
		m.group.t.Fatalf("got %d bytes and error %v, want %d and nil", len(b), err, size)
	}
	return b, m.at
}

// takeOver kills the leader and makes another member lead. The old leader restarts with its files, or without them if wiped.
func (g *group) takeOver(leader *groupMember, wiped bool) (*groupMember, *Journal) {
	leader.mu.Lock()
	leader.dead = true
	leader.mu.Unlock()
	_ = leader.machine.Close() // which cannot write any more
	next := g.members[(slices.Index(g.members, leader)+1+g.rnd.IntN(2))%3]
	if wiped { // so the next leader sends it a snapshot
		leader.dir = g.t.TempDir()
		leader.snapshot, leader.at = next.portable()
	}
	leader.start()
	j, err := next.machine.Lead(context.Background())
	if err != nil {
		g.t.Fatal(err)
	}
	return next, j
}

// TestTakeovers is TestCrashes with three replicas: when the leader dies, another replica takes over.
func TestTakeovers(t *testing.T) {
	n := *seeds
	if testing.Short() {
		n = 4
	}
	for seed := range uint64(n) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g := newGroup(t, seed, Options{memoryBytes: 8 << 10, logBytes: 64 << 10})
			leader := g.members[0]
			j, err := leader.machine.Lead(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			runWithCrashes(t, seed, j, func(j *Journal) (next *Journal) {
				for _, c := range j.Topic("t").cursors {
					c.Halt()
				}
				leader, next = g.takeOver(leader, g.rnd.IntN(3) == 0)
				return next
			})
		})
	}
}

// TestReplicaCanBeReadWhileItFollows crashes if one goroutine reads a map that another one changes.
func TestReplicaCanBeReadWhileItFollows(t *testing.T) {
	copied := newGroup(t, 1, Options{}).members[1].machine
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 5000 {
			entry := appendRecord([]byte{entryFormat}, kindCursor, func(b []byte) []byte {
				b = message.AppendText(message.AppendText(b, fmt.Sprint("topic", i%100)), fmt.Sprint("channel", i))
				return appendUnfinished(appendNumbers(binary.AppendUvarint(appendBool(b, true), 1), nil), nil)
			})
			if err := copied.Apply(uint64(i+1), entry); err != nil {
				t.Error(err)
			}
		}
	}()
	for {
		select {
		case <-done:
			return
		default:
			if !copied.Idle() || copied.Has("other") {
				t.Error("the copy has messages or another topic")
			}
		}
	}
}

func TestCaptureFailsUnlessASnapshotWasStarted(t *testing.T) {
	copied := newGroup(t, 1, Options{}).members[1].machine
	if _, err := copied.Capture(); !errors.Is(err, errLeaderChanged) {
		t.Errorf("got %v, want errLeaderChanged", err)
	}
}

func TestWaitingPublishersPayOneRoundTrip(t *testing.T) {
	for _, publishers := range []int{1, 64} {
		synctest.Test(t, func(t *testing.T) {
			const rounds = 50
			g := newGroup(t, 1, Options{})
			g.roundTrip = 10 * time.Millisecond
			j, err := g.members[0].machine.Lead(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			begin := time.Now()
			var all sync.WaitGroup
			for i := range publishers {
				all.Go(func() {
					for range rounds {
						time.Sleep(time.Duration(i) * 10 * time.Microsecond) // the way to the client and back
						if err := j.Topic("orders").Publish([]message.Message{{ID: 1, Body: "x"}}); err != nil {
							t.Error(err)
						}
					}
				})
			}
			all.Wait()
			if trips := float64(time.Since(begin)) / float64(rounds*g.roundTrip); trips > 1.2 {
				t.Errorf("each of %d publishers paid %.2f round trips for a publish, want about one", publishers, trips)
			}
		})
	}
}

func TestContradictingEntryIsDamage(t *testing.T) {
	g := newGroup(t, 1, Options{})
	j, err := g.members[0].machine.Lead(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := j.Topic("orders").Publish([]message.Message{{ID: 1, Body: "x"}}); err != nil {
			t.Fatal(err)
		}
	}
	for name, order := range map[string][]int{"an entry is missing": {1}, "an entry comes again": {0, 1, 0}} {
		for _, salvage := range []bool{false, true} {
			r, err := OpenReplica(ReplicaOptions{
				Options: Options{Dir: t.TempDir(), Log: j.o.Log}, Salvage: salvage, Member: func(*Replica) (Member, error) { return &groupMember{}, nil },
			})
			for i := 0; i < len(order) && err == nil; i++ {
				err = r.Apply(uint64(i+1), bytes.Clone(g.entries[order[i]]))
			}
			if salvage && err != nil || !salvage && !errors.Is(err, wal.ErrDamaged) {
				t.Errorf("%s: got %v with Salvage = %t", name, err, salvage)
			}
		}
	}
}

func TestPublishToARemovedTopicReachesNoReplica(t *testing.T) {
	g := newGroup(t, 1, Options{})
	j, err := g.members[0].machine.Lead(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	old, batch := j.Topic("orders"), []message.Message{{ID: 1, Body: "x"}}
	if err := errors.Join(old.Publish(batch), old.Remove(), old.Publish(batch), j.Topic("orders").Publish(batch)); err != nil {
		t.Fatal(err)
	}
	g.members[1].apply(len(g.entries))
	if got := g.members[1].machine.Unfinished()["orders"]; got != 1 {
		t.Errorf("the follower has %d messages, want that of the new topic", got)
	}
}

// A node is drained without regard to the quorum of a journal that is idle.
func TestAFollowerIsNotIdleWhileAMessageIsUnfinished(t *testing.T) {
	follower := newGroup(t, 1, Options{}).members[1].machine
	topic := follower.journal.Topic("t")
	c := topic.newCursor("c")
	topic.last, topic.released, c.next = 1, 1, 2
	if c.replayed = map[uint64]*unfinished{1: {number: 1}}; follower.Idle() {
		t.Error("idle with a message in flight on the leader")
	}
	if clear(c.replayed); !follower.Idle() {
		t.Error("not idle after that message is finished")
	}
}
