package journal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// group is three replicas with raft, on a simulated network and simulated disks. It needs virtual time.
type group struct {
	t         *testing.T
	o         Options
	net       *simnet.Network
	nodes     []*node
	roundTrip atomic.Int64 // nanoseconds
}

type node struct {
	*Replica // nil while it is down
	group    *group
	ip       string
	host     *simnet.Host
	disk     *simdisk.Disk
	raft     *raftstore.Member
	counters Counters

	received atomic.Int64 // bytes
	breakAt  atomic.Int64 // nothing more arrives after so many; 0 is never
}

// newGroup returns a group that its first node leads.
func newGroup(t *testing.T, seed uint64, o Options) (*group, *Journal) {
	g := &group{t: t, o: o, net: simnet.New(seed)}
	for i := range 3 {
		g.nodes = append(g.nodes, &node{group: g, ip: fmt.Sprint("10.4.0.", i+1), disk: newDisk(seed + uint64(i))})
	}
	t.Cleanup(func() {
		for _, n := range g.nodes {
			n.crash()
		}
		time.Sleep(time.Minute) // for raft's last connections
	})
	for _, n := range g.nodes {
		n.start()
	}
	first := g.nodes[0].raft
	must(t, first.Found())
	first.Elect()
	testkit.WaitWithin(g.t, groupPatience, "the founder leads", first.Leads)
	for _, n := range g.nodes[1:] {
		must(t, first.Change(raftstore.PromoteSpare, n.ip))
	}
	return g, g.nodes[0].lead()
}

// groupPatience limits the waits for a group, in virtual time.
const groupPatience = 10 * time.Minute

func (n *node) start() {
	g, o := n.group, n.group.o
	n.host = g.net.Host(n.ip)
	listener, err := n.host.Listen("0.0.0.0:1000")
	must(g.t, err)
	o.Dir, o.Disk = fmt.Sprintf("%p/%s", g, n.ip), n.disk
	o.Log = slog.New(slog.NewTextHandler(g.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("node", n.ip)
	n.Replica, err = OpenReplica(ReplicaOptions{Options: o, Counters: &n.counters, Member: func(r *Replica, files *wal.Store) (_ Member, err error) {
		n.raft, err = raftstore.OpenMember(raftstore.MemberOptions{
			Files: files, Server: n.ip, Machine: r, Timeout: time.Second, Listener: listener, Dial: n.dial, Changed: func() {}, Log: o.Log,
		})
		return n.raft, err
	}})
	must(g.t, err)
}

func (n *node) dial(server string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := n.host.Dial(ctx, server+":1000")
	if err != nil {
		return nil, err
	}
	return link{conn, n.group.nodes[slices.IndexFunc(n.group.nodes, func(to *node) bool { return to.ip == server })]}, nil
}

// link is a connection to a node.
type link struct {
	net.Conn
	to *node
}

func (l link) Write(b []byte) (int, error) {
	if limit := l.to.breakAt.Load(); limit > 0 && l.to.received.Load() > limit {
		return 0, net.ErrClosed
	}
	time.Sleep(time.Duration(l.to.group.roundTrip.Load()))
	l.to.received.Add(int64(len(b)))
	return l.Conn.Write(b)
}

// crash cuts the power.
func (n *node) crash() {
	if n.Replica != nil {
		n.host.Crash()
		n.disk = n.disk.Restart(false)
		_ = n.Close()
		n.Replica = nil
	}
}

// lead makes a node the leader.
func (n *node) lead() (j *Journal) {
	n.group.t.Helper()
	testkit.WaitWithin(n.group.t, groupPatience, n.ip+" leads", func() bool {
		for _, other := range n.group.nodes {
			if other != n && other.Replica != nil && other.raft.Leads() {
				_ = other.raft.Transfer(n.group.t.Context(), n.ip)
			}
		}
		if n.raft.Leads() {
			j, _ = n.Lead(n.group.t.Context())
		}
		return j != nil
	})
	return j
}

// agree waits until all nodes that are up have the state of the leader.
func (g *group) agree(j *Journal) {
	g.t.Helper()
	must(g.t, j.Flush())
	for _, n := range g.nodes {
		if n.Replica == nil {
			continue
		}
		testkit.WaitWithin(g.t, groupPatience, n.ip+" has caught up", func() bool { return n.currentState().index == j.replica.currentState().index })
		if got, want := n.currentState().String(), j.replica.currentState().String(); got != want {
			g.t.Fatalf("%s has the state\n%s\nand the leader\n%s", n.ip, got, want)
		}
	}
}

// TestTakeovers is TestCrashes with three replicas. The leader dies, or only loses the leadership; now and then another replica is away for long.
func TestTakeovers(t *testing.T) {
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		rnd := rand.New(rand.NewPCG(seed, 8))
		g, j := newGroup(t, seed, Options{cacheBytes: 8 << 10, fileBytes: 16 << 10})
		runWithCrashes(t, seed, j, func(j *Journal) *Journal {
			for _, n := range g.nodes {
				if n.Replica == nil {
					n.start()
				}
			}
			g.agree(j)
			old := slices.IndexFunc(g.nodes, func(n *node) bool { return n.Replica == j.replica })
			next := (old + 1 + rnd.IntN(2)) % 3
			if g.nodes[old].Follow(); rnd.IntN(2) == 0 {
				g.nodes[old].crash()
			}
			return g.nodes[next].lead()
		})
	})
}

func TestWaitingPublishersPayOneRoundTrip(t *testing.T) {
	for _, publishers := range []int{1, 64} {
		synctest.Test(t, func(t *testing.T) {
			const rounds, roundTrip = 50, 10 * time.Millisecond
			g, j := newGroup(t, 1, Options{})
			g.agree(j)
			g.roundTrip.Store(int64(roundTrip))
			begin := time.Now()
			var all sync.WaitGroup
			for i := range publishers {
				all.Go(func() {
					for range rounds {
						time.Sleep(time.Duration(i) * 10 * time.Microsecond) // the way to the client and back
						if err := j.topic("orders").Publish([]message.Message{{ID: 1, Body: "x"}}); err != nil {
							t.Error(err)
						}
					}
				})
			}
			all.Wait()
			trips := float64(time.Since(begin)) / float64(rounds*roundTrip)
			if t.Logf("each of %d publishers paid %.2f round trips for a publish", publishers, trips); trips < 1 || trips > 1.25 {
				t.Error("want about one")
			}
		})
	}
}

func TestContradictingRecordIsDamage(t *testing.T) {
	publish := func(last uint64) []byte {
		return published{topic: &Topic{name: "orders", header: header{last: last}}, batch: batch("x")}.append([]byte{entryFormat})
	}
	read := appendRecord([]byte{entryFormat}, kindCursor, "orders", (&cursorRecord{channel: "billing", next: 3}).append)
	for name, entries := range map[string][][]byte{
		"an entry is missing":         {publish(1)},
		"an entry comes again":        {publish(0), publish(1), publish(0)},
		"a cursor is beyond the last": {publish(0), read},
	} {
		for _, salvage := range []bool{false, true} {
			s, err := newState(0), error(nil)
			for i := 0; i < len(entries) && err == nil; i++ {
				err = applyTo(s, entries[i], salvage)
			}
			if (salvage && err != nil) || (!salvage && !errors.Is(err, wal.ErrDamaged)) {
				t.Errorf("%s: got %v with salvage = %t", name, err, salvage)
			}
		}
	}
}

func TestContradictingEntryFailsTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{})
		publish(t, j.topic("orders"), "first")
		g.agree(j)
		wrong := g.nodes[2]
		wrong.mu.Lock()
		wrong.state.topics["orders"].last++
		wrong.mu.Unlock()
		publish(t, j.topic("orders"), "second")
		testkit.WaitWithin(g.t, groupPatience, "it fails", func() bool { return errors.Is(wrong.raft.Failure(), wal.ErrDamaged) })
		publish(t, j.topic("orders"), "third")
	})
}

func TestPublishToARemovedTopicReachesNoReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{})
		old, batch := j.topic("orders"), []message.Message{{ID: 1, Body: "x"}}
		must(t, errors.Join(old.Publish(batch), old.Remove(), old.Publish(batch), j.topic("orders").Publish(batch)))
		if g.agree(j); g.nodes[1].Unfinished()["orders"] != 1 {
			t.Errorf("the follower has the messages %v, want that of the new topic", g.nodes[1].Unfinished())
		}
	})
}

// A node is drained without regard to the quorum of a journal that is idle.
func TestAFollowerIsNotIdleWhileAMessageIsUnfinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{})
		topic, c := orders(t, j)
		publish(t, topic, "x")
		c.take(t, 1)
		if g.agree(j); g.nodes[1].Idle() {
			t.Error("idle with a message in flight on the leader")
		}
		c.finish("x")
		if g.agree(j); !g.nodes[1].Idle() {
			t.Error("not idle after that message is finished")
		}
	})
}

func TestFollowerFreesSpaceWithoutFurtherEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{fileBytes: 1 << 20})
		topic, _ := orders(t, j)
		fill(t, topic, 0, 30)
		must(t, topic.Remove())
		time.Sleep(time.Minute)
		for _, n := range g.nodes {
			if n.disk.Size() > 200_000 {
				t.Errorf("%s has %d bytes of files", n.ip, n.disk.Size())
			}
		}
	})
}

// wantMessages makes a node the leader without another one, and checks that it delivers exactly these messages.
func (n *node) wantMessages(without *node, want []string) {
	t := n.group.t
	t.Helper()
	without.crash()
	_, c := orders(t, n.lead())
	if depth := c.cursor.Depth(); depth != int64(len(want)) || !slices.Equal(c.take(t, len(want)), want) {
		t.Errorf("%s has %d messages, want exactly %d", n.ip, depth, len(want))
	}
}

func TestCopyThatIsFarBehindFetchesOnlyWhatItLacksAndGoesOnAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{fileBytes: 256 << 10})
		topic, c := orders(t, j)
		late := g.nodes[2]
		fill(t, topic, 0, 10)
		want := finishAllBut(t, c.cursor, 10)
		want = append(want, fill(t, topic, 10, 30)...)
		g.agree(j)
		time.Sleep(time.Minute)
		late.crash()
		want = append(want, fill(t, topic, 30, 70)...)
		saveSnapshot(t, j.replica)
		late.received.Store(0)
		for _, limit := range []int64{1 << 20, 3 << 20} {
			late.breakAt.Store(limit)
			late.start()
			testkit.WaitWithin(g.t, groupPatience, "the link breaks", func() bool { return late.received.Load() > limit })
			time.Sleep(time.Second)
			late.crash()
		}
		late.breakAt.Store(0)
		late.start()
		if g.agree(j); late.received.Load() > 40*100_000*1.2 {
			t.Errorf("it got %d bytes for 4 MB of messages", late.received.Load())
		}
		late.crash()
		late.start()
		late.wantMessages(g.nodes[0], want)
	})
}

func TestCopyDoesNotTakeTheMessagesOfAnEarlierTopicOfThatName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{fileBytes: 256 << 10})
		topic, _ := orders(t, j)
		fill(t, topic, 0, 5)
		g.agree(j)
		late := g.nodes[2]
		saveSnapshot(t, late.Replica)
		late.crash()
		must(t, topic.Remove())
		topic, _ = orders(t, j)
		want := fill(t, topic, 5, 25)
		late.start()
		g.agree(j)
		late.wantMessages(g.nodes[0], want)
	})
}

func TestCopyCatchesUpAlthoughATopicOfTheSnapshotWasCreatedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{fileBytes: 256 << 10})
		late := g.nodes[2]
		late.crash()
		topic, _ := orders(t, j)
		fill(t, topic, 0, 20)
		saveSnapshot(t, j.replica)
		j.replica.maintainer.work.Lock() // so that this snapshot stays the newest
		defer j.replica.maintainer.work.Unlock()
		must(t, topic.Remove())
		topic, _ = orders(t, j)
		publish(t, topic, "new")
		late.start()
		g.agree(j)
		if got, _ := late.runTableOf("orders").all()[0].read(late.files.NewReader()); got == nil || got.messages[0].Body != "new" {
			t.Errorf("it has %+v", got)
		}
	})
}

func TestDamagedMessagesAreFetchedFromAnotherCopy(t *testing.T) {
	for name, damaged := range map[string][]int{"leader": {0}, "follower": {1}, "both": {0, 1}} {
		inBubble(t, name, func(t *testing.T) {
			g, j := newGroup(t, 1, Options{fileBytes: 256 << 10})
			topic, c := orders(t, j)
			want := fill(t, topic, 0, 20)
			g.agree(j)
			time.Sleep(10 * time.Second)
			for _, i := range damaged {
				flipBit(t, g.nodes[i].disk, "<001.50>")
			}
			if !slices.Equal(c.take(t, len(want)), want) {
				t.Error("the leader has not delivered all messages")
			}
			time.Sleep(2 * scrubDelay) // in which the follower finds it, although nobody reads there
			for _, i := range damaged {
				n := g.nodes[i]
				if n.counters.Damaged.Load() != 1 || n.received.Load() > 2_400_000 || n.raft.Failure() != nil {
					t.Errorf("%s counts %d damaged parts, and got %d bytes: %v", n.ip, n.counters.Damaged.Load(), n.received.Load(), n.raft.Failure())
				}
			}
			g.nodes[1].crash()
			g.nodes[1].start()
			flipBit(t, g.nodes[2].disk, "<001.50>") // so that it cannot help now
			g.nodes[1].wantMessages(g.nodes[0], want)
		})
	}
}

func TestDamagedMessagesAreGivenUpOnlyIfNoCopyHasThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{fileBytes: 256 << 10})
		topic, c := orders(t, j)
		want := fill(t, topic, 0, 20)
		g.agree(j)
		time.Sleep(10 * time.Second)
		for _, n := range g.nodes {
			flipBit(t, n.disk, "<000.00>")
		}
		g.nodes[2].crash()
		c.cursor.Want(1)
		if time.Sleep(30 * time.Second); c.count() > 0 {
			t.Fatal("messages were skipped while a copy that may have them is away")
		}
		g.nodes[2].start()
		if !slices.Equal(c.take(t, len(want)-100), want[100:]) {
			t.Error("the other messages were not delivered")
		}
	})
}

// A member of an earlier release is sent this format, and sends it.
// recoverAlone makes a node that is down the only member of its group. That works on real files, so they go there and back.
func (n *node) recoverAlone(dir string) {
	t, onDisk := n.group.t, n.group.t.TempDir()
	for name, content := range n.disk.Contents() {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(onDisk, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(onDisk, name), content, 0o600))
	}
	must(t, raftstore.RecoverMember(filepath.Join(onDisk, dir), n.ip))
	must(t, Mend(Options{Dir: filepath.Join(onDisk, dir), Log: slog.New(slog.DiscardHandler)}, raftstore.SaveRecovered))
	all := os.DirFS(onDisk)
	must(t, fs.WalkDir(all, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(all, name)
		n.disk.Put(filepath.FromSlash(name), content)
		return err
	}))
}

func TestRecoveredCopyWithADamagedEntryDeliversAndPassesOnAllOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{})
		topic, _ := orders(t, j)
		publish(t, topic, numbered(0, 3)...)
		publish(t, topic, "damaged")
		publish(t, topic, numbered(3, 6)...)
		g.agree(j)
		last, fresh := g.nodes[0], g.nodes[1]
		dir := last.o.Dir
		for _, n := range g.nodes {
			n.crash()
		}
		flipBit(t, last.disk, "damaged")
		last.recoverAlone(dir)
		last.start()
		j = last.lead()
		fresh.disk = newDisk(7)
		fresh.start()
		must(t, last.raft.Change(raftstore.AddSpare, fresh.ip))
		publish(t, j.topic("orders"), numbered(6, 7)...)
		g.agree(j)
		must(t, last.raft.Change(raftstore.PromoteSpare, fresh.ip))
		last.Follow()
		if got := subscribe(t, fresh.lead().topic("orders"), "billing").take(t, 7); !slices.Equal(got, numbered(0, 7)) {
			t.Errorf("got %q, want messages 0 to 6", got)
		}
	})
}

func TestWholeSnapshotHasAllMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := openOn(t, newDisk(1), Options{})
		topic, c := orders(t, j)
		topic.SetCreated(5)
		fill(t, topic, 0, 10)
		want := finishAllBut(t, c.cursor, 10)
		time.Sleep(time.Minute) // for runs with gaps
		want = append(want, fill(t, topic, 10, 12)...)
		saveSnapshot(t, j.replica)
		index := j.replica.files.Snapshots()[0].Index
		size, whole, err := j.replica.Whole(index)
		must(t, err)
		b, err := io.ReadAll(whole)
		if err != nil || int64(len(b)) != size || !isLegacy(b[4:]) {
			t.Fatalf("got %d of %d bytes: %v", len(b), size, err)
		}
		disk := newDisk(2)
		files, err := wal.Open("journal", wal.Options{Disk: disk})
		must(t, err)
		must(t, files.Save(index, func(w io.Writer) error { _, err := io.Copy(w, bytes.NewReader(b)); return err }))
		must(t, files.Close())
		for range 2 { // the second time from snapshots of its own
			other := openOn(t, disk, Options{})
			if got := other.replica.currentState().String(); got != j.replica.currentState().String() || !slices.Equal(readHistory(t, other.topic("orders")), want) {
				t.Errorf("got the state %s", got)
			}
			saveSnapshot(t, other.replica)
			saveSnapshot(t, other.replica)
			time.Sleep(time.Minute)
			must(t, other.Close())
		}
	})
}

func TestLeaderRepairsWhileMessagesArePublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, j := newGroup(t, 1, Options{})
		topic, c := orders(t, j)
		want := fill(t, topic, 0, 3)
		time.Sleep(10 * time.Second)
		flipBit(t, g.nodes[0].disk, "<000.50>")
		flipBit(t, g.nodes[0].disk, "<002.50>")
		g.roundTrip.Store(int64(1100 * time.Microsecond)) // so that an entry is committed only after it has left
		c.cursor.Want(len(want))
		for range 100 {
			publish(t, j.topic("busy"), "x")
			time.Sleep(70 * time.Millisecond)
		}
		if got := c.count(); got != len(want) {
			t.Errorf("%d of %d messages were delivered during the traffic", got, len(want))
		}
	})
}

func TestFloodingPublishersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const publishers, roundTrip = 8, 10 * time.Millisecond
		g, j := newGroup(t, 1, Options{})
		g.agree(j)
		g.roundTrip.Store(int64(roundTrip))
		whole := []message.Message{{ID: 1, Body: string(make([]byte, entryBytes))}}
		var all sync.WaitGroup
		var stored atomic.Int64
		for range publishers {
			all.Go(func() {
				for last := int64(0); ; {
					err := j.topic("orders").Publish(whole)
					if passed := stored.Load() - last; passed > publishers {
						t.Errorf("a publish has waited for %d others", passed)
					}
					if err != nil {
						return
					}
					last = stored.Add(1)
				}
			})
		}
		testkit.Wait(t, "two turns of each", func() bool { return stored.Load() >= 2*publishers })
		j.replica.Follow() // which answers all who wait
		all.Wait()
	})
}
