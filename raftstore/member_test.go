package raftstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// listMachine is a LogMachine that stores its entries. Its snapshots hold them all, and yet it fetches them when it adopts one.
type listMachine struct {
	files *wal.Store
	delay time.Duration // of each Apply, and between fetching and installing a snapshot

	mu sync.Mutex
	listState
	fetched int // bytes
}

type listState struct {
	At  uint64
	All []string
}

func (l *listMachine) Apply(index uint64, entry []byte) error {
	time.Sleep(l.delay)
	l.mu.Lock()
	defer l.mu.Unlock()
	if index <= l.At {
		panic(fmt.Sprintf("entry %d after %d", index, l.At))
	}
	l.At, l.All = index, append(l.All, string(entry))
	return nil
}

func (l *listMachine) Capture() func(io.Writer) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := listState{l.At, slices.Clone(l.All)}
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(s) }
}

func (l *listMachine) Restore() error {
	if len(l.files.Snapshots()) == 0 {
		return nil
	}
	_, content, err := l.Whole(0)
	if err != nil {
		return err
	}
	defer content.Close()
	b, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return json.Unmarshal(b, &l.listState)
}

func (l *listMachine) Whole(uint64) (int64, io.ReadCloser, error) {
	meta, content, err := l.files.Open(l.files.Snapshots()[0].ID)
	if err != nil {
		return 0, nil, err
	}
	return meta.Size, content, nil
}

func (l *listMachine) Adopt(_ uint64, offered io.Reader, fetch func([]byte) (io.Reader, error), install func([]byte) error) error {
	b, err := io.ReadAll(offered)
	if err != nil {
		return err
	}
	answer, err := fetch(b)
	if err != nil {
		return err
	}
	own := make([]byte, len(b))
	n, err := io.ReadFull(answer, own)
	l.mu.Lock()
	l.fetched += n
	if l.mu.Unlock(); err != nil {
		return err
	}
	time.Sleep(l.delay)
	return install(own)
}

func (*listMachine) Supply(request []byte, answer io.Writer) error {
	_, err := answer.Write(request)
	return err
}

func (l *listMachine) entries() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.All)
}

// memberSim is a group of members on a simulated network, inside a bubble.
type memberSim struct {
	t   *testing.T
	net *simnet.Network
	all map[string]*memberHost
}

// memberHost is one machine with its disk.
type memberHost struct {
	*Member
	crew     *memberSim
	id       string
	dir      string
	ip       string
	host     *simnet.Host
	disk     *simdisk.Disk // of the log; nil: that of the test
	segment  int
	delay    time.Duration // of its machine, for each entry
	log      *wal.Store
	state    *listMachine
	link     atomic.Int64 // bytes a second that others can send to it; 0 is no limit
	mute     atomic.Bool  // its answers get lost
	full     atomic.Bool  // its disk has no room for the leader's bytes
	distance atomic.Int64 // nanoseconds that its answers take
	syncTime atomic.Int64 // nanoseconds, with a disk
	stallEnd atomic.Int64 // Unix nanoseconds, before which no sync ends
	syncs    atomic.Int64
	hadLog   bool
	declines func(from string) bool
}

const memberTimeout = time.Second

func simulateMembers(t *testing.T, f func(*memberSim)) {
	t.Helper()
	dir := memoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		c := &memberSim{t, simnet.New(1), map[string]*memberHost{}}
		defer func() {
			for _, h := range c.all {
				h.close()
			}
			time.Sleep(time.Minute)
		}()
		for i := range 5 {
			c.add(i, dir)
		}
		f(c)
	})
}

func (c *memberSim) add(i int, dir string) *memberHost {
	id := fmt.Sprint("m", i)
	h := &memberHost{crew: c, id: id, dir: filepath.Join(dir, id), ip: fmt.Sprint("10.2.0.", i+1)}
	c.all[id] = h
	return h
}

func (h *memberHost) open() *memberHost {
	h.crew.t.Helper()
	if err := h.start(); err != nil {
		h.crew.t.Fatal(err)
	}
	return h
}

func (h *memberHost) start() error {
	h.host = h.crew.net.Host(h.ip)
	l, err := h.host.Listen("0.0.0.0:1000")
	if err != nil {
		return err
	}
	o := wal.Options{Member: true, FileSize: cmp.Or(h.segment, 16<<10)}
	if h.disk != nil {
		o.Disk = slowDisk{h.disk, h}
	}
	if h.log, err = wal.Open(h.dir, o); err != nil {
		return errors.Join(err, l.Close())
	}
	h.state = &listMachine{files: h.log, delay: h.delay}
	if err := h.state.Restore(); err != nil {
		return errors.Join(err, l.Close(), h.log.Close())
	}
	log := discard
	if *verbose {
		log = slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelDebug})).With("member", h.id)
	}
	h.Member, err = OpenMember(MemberOptions{
		Files: h.log, Server: h.id, Machine: h.state, Timeout: memberTimeout, Listener: l, Log: log, Changed: func() {},
		Room: func(int64) bool { return !h.full.Load() }, Declines: h.declines, HadLog: h.hadLog,
		Dial: func(server string, timeout time.Duration) (net.Conn, error) {
			to := h.crew.all[server]
			if to == nil {
				return nil, os.ErrNotExist
			}
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			conn, err := h.host.Dial(ctx, to.ip+":1000")
			if err != nil {
				return nil, err
			}
			return limitedConn{conn, to}, nil
		},
	})
	if err != nil {
		return errors.Join(err, h.log.Close())
	}
	return nil
}

// Save saves a snapshot, and removes the log before the previous one.
func (h *memberHost) Save() error {
	err := h.Member.Save()
	if all := h.log.Snapshots(); err == nil && len(all) > 1 {
		return h.log.Compact(all[1].Index-1, 0)
	}
	return err
}

// Trim removes the log before the last snapshot.
func (h *memberHost) Trim() error { return h.log.Compact(h.log.Snapshots()[0].Index, 0) }

// limitedConn is a connection to a host whose link may be slow or long.
type limitedConn struct {
	net.Conn
	to *memberHost
}

func (c limitedConn) Write(b []byte) (int, error) {
	if rate := c.to.link.Load(); rate > 0 {
		time.Sleep(time.Duration(int64(len(b)) * int64(time.Second) / rate))
	}
	return c.Conn.Write(b)
}

func (c limitedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if greeting := n == 1 && b[0] == expressByte; c.to.mute.Load() && !greeting {
		return 0, os.ErrDeadlineExceeded
	}
	time.Sleep(time.Duration(c.to.distance.Load()))
	return n, err
}

func (h *memberHost) close() {
	if h.Member != nil {
		_, _ = h.Close(), h.log.Close()
		h.Member = nil
	}
}

func (c *memberSim) leader() *memberHost {
	for _, h := range c.all {
		if h.Member != nil && h.Leads() && h.Confirmed() { // a replaced leader may step down a moment later
			return h
		}
	}
	return nil
}

// formed opens n members and makes them one group.
func (c *memberSim) formed(n int) (all []*memberHost) {
	c.t.Helper()
	for i := range n {
		all = append(all, c.all[fmt.Sprint("m", i)].open())
	}
	if err := all[0].Found(); err != nil {
		c.t.Fatal(err)
	}
	testkit.WaitWithin(c.t, 5*time.Second, "the founder leads", all[0].Leads)
	for _, h := range all[1:] {
		c.join(h)
	}
	return all
}

func (c *memberSim) join(h *memberHost) {
	c.t.Helper()
	testkit.WaitWithin(c.t, 20*time.Second, h.id+" votes", func() bool {
		l := c.leader()
		if l == nil {
			return false
		}
		if err := promoteStep(l.Member, h.id); err != nil {
			c.t.Log(err)
		}
		return slices.ContainsFunc(l.Status().Members, func(m ReplicaStatus) bool { return m.Server == h.id && m.Voter })
	})
}

// promoteStep takes the next step toward making a server a voter.
func promoteStep(leader *Member, server string) error {
	all := leader.Status().Members
	switch i := slices.IndexFunc(all, func(m ReplicaStatus) bool { return m.Server == server }); {
	case i < 0:
		return leader.Change(AddSpare, server)
	case !all[i].Voter && all[i].InStep:
		return leader.Change(PromoteSpare, server)
	}
	return nil
}

// takeOver allows a new leader to append.
func (m *Member) takeOver() error {
	if m.ledTerm.Load() == m.raft.CurrentTerm() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), hungAfter*memberTimeout)
	defer cancel()
	return m.CatchUp(ctx)
}

func (h *memberHost) append(entries ...string) {
	h.crew.t.Helper()
	if err := h.takeOver(); err != nil {
		h.crew.t.Fatal(err)
	}
	for _, e := range entries {
		if _, err := h.Append([]byte(e)); err != nil {
			h.crew.t.Fatal(err)
		}
	}
}

func (c *memberSim) wantEntries(want []string, hands ...*memberHost) {
	c.t.Helper()
	for _, h := range hands {
		testkit.WaitWithin(c.t, 20*time.Second, h.id+" has all entries", func() bool { return len(h.state.entries()) == len(want) })
		if got := h.state.entries(); !slices.Equal(got, want) {
			c.t.Errorf("%s has %q, want %q", h.id, got, want)
		}
	}
}

func numbers(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, fmt.Sprint(i))
	}
	return all
}

func TestMembersReplicate(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		if !all[2].HasState() {
			t.Error("a member of the group knows no group")
		}
		all[0].append(numbers(0, 20)...)
		if got := all[0].state.entries(); len(got) != 20 {
			t.Errorf("the leader has applied %d of 20 entries", len(got))
		}
		c.wantEntries(numbers(0, 20), all...)
		if _, err := all[1].Append([]byte("x")); err == nil {
			t.Error("a follower took an entry")
		}
		for _, h := range all {
			if err := h.Save(); err != nil {
				t.Error(err)
			}
			h.close()
		}
		for _, h := range all {
			h.open()
		}
		testkit.WaitWithin(c.t, 10*time.Second, "a member leads", func() bool { return c.leader() != nil })
		l := c.leader()
		if err := l.CatchUp(context.Background()); err != nil {
			t.Error(err)
		}
		l.append("20")
		c.wantEntries(numbers(0, 21), all...)
	})
}

func TestCatchUpWaitsForALongLog(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		const entries = 1500 // raft blocks when more than 1,024 wait for the machine
		h := c.formed(1)[0]
		h.append(numbers(0, entries)...)
		h.close()
		h.delay = 20 * time.Millisecond
		h.open()
		testkit.WaitWithin(c.t, 10*time.Second, "it applies its log", func() bool { return len(h.state.entries()) > 0 })
		if err := h.CatchUp(context.Background()); err != nil || len(h.state.entries()) != entries {
			t.Errorf("CatchUp returned %v with %d of %d entries applied", err, len(h.state.entries()), entries)
		}
	})
}

// awaitLogOf waits until the member could win an election. A node asks the others about their logs before it holds one.
func (h *memberHost) awaitLogOf(leader *memberHost) {
	h.crew.t.Helper()
	testkit.WaitWithin(h.crew.t, time.Second, "it has the leader's log", func() bool { return h.Status().Last == leader.Status().Last })
}

func TestMemberElectsItselfAtOnce(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[0].append(numbers(0, 3)...)
		all[1].awaitLogOf(all[0])
		all[0].host.Crash()
		begin := time.Now()
		all[1].Elect()
		testkit.WaitWithin(c.t, time.Second, "the next one leads", all[1].Leads)
		all[1].append("3")
		if took := time.Since(begin); took > 100*time.Millisecond {
			t.Errorf("the first entry after an election took %v", took)
		}
		c.wantEntries(numbers(0, 4), all[1:]...)
	})
}

func TestNewMemberFetchesASnapshot(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(1)
		for i := range 4 {
			all[0].append(numbers(10*i, 10*i+10)...)
			if err := all[0].Save(); err != nil {
				t.Fatal(err)
			}
		}
		h := c.all["m1"].open()
		c.join(h)
		c.wantEntries(numbers(0, 40), h)
		if h.state.fetched == 0 {
			t.Errorf("it has fetched %d bytes", h.state.fetched)
		}
		if err := all[0].Transfer(context.Background(), h.id); err != nil {
			t.Error(err)
		}
		testkit.WaitWithin(c.t, time.Second, "it leads", h.Leads)
		h.append("40")
		if err := h.Change(RemoveServer, all[0].id); err != nil {
			t.Error(err)
		}
		h.append("41")
		if s := h.Status(); len(s.Members) != 1 || s.Leader != h.id {
			t.Errorf("%+v", s)
		}
		if errors.Join(all[0].Failure(), h.Failure()) != nil {
			t.Error("a member failed")
		}
	})
}

func TestEntryOfAnEarlierTermIsRefused(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		all := c.formed(3)
		all[0].append("0")
		term := all[0].Status().Term
		for _, i := range []int{1, 0} {
			if err := c.leader().Transfer(context.Background(), all[i].id); err != nil {
				t.Fatal(err)
			}
			testkit.WaitWithin(c.t, 5*time.Second, "it leads", func() bool { return c.leader() == all[i] })
		}
		if _, err := all[0].Append([]byte("stale")); err == nil {
			t.Error("appended without catching up")
		}
		late := raft.Log{Data: wal.Seal([]byte("stale")), Extensions: binary.LittleEndian.AppendUint64(nil, term)}
		if all[0].raft.ApplyLog(late, 0).Error() == nil {
			t.Error("raft took an entry that had passed that check before the elections")
		}
		synctest.Wait() // raft steps down over a refused entry, but only after it has answered
		c.newLeader(nil).append("1")
		c.wantEntries(numbers(0, 2), all...)
	})
}

func TestLastMemberIsRecoveredAlone(t *testing.T) {
	for name, saved := range map[string]bool{"with its log": false, "with a snapshot": true} {
		t.Run(name, func(t *testing.T) {
			simulateMembers(t, func(c *memberSim) {
				all := c.formed(3)
				all[0].append(numbers(0, 20)...)
				last := all[2]
				c.wantEntries(numbers(0, 20), last)
				if saved {
					if err := last.Save(); err != nil {
						t.Fatal(err)
					}
				}
				for _, h := range all {
					h.close()
				}
				if err := RecoverMember(last.dir, "m9"); err != nil {
					t.Fatal(err)
				}
				delete(c.all, last.id)
				last.id = "m9"
				c.all[last.id] = last.open()
				all[0].open() // which belongs to another group now
				testkit.WaitWithin(c.t, 10*time.Second, "it leads", last.Leads)
				last.append("20")
				c.wantEntries(numbers(0, 21), last)
				c.join(c.all["m4"].open())
				c.wantEntries(numbers(0, 21), c.all["m4"])
			})
		})
	}
}

func TestAGroupThatWasFoundedHalfwayIsDamaged(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		h := c.all["m0"].open()
		if err := h.log.SetUint64([]byte("CurrentTerm"), 1); err != nil { // which raft does before it writes the first entry
			t.Fatal(err)
		}
		h.close()
		if err := h.open().Found(); !errors.Is(err, ErrDamaged) {
			t.Errorf("founded again: %v", err)
		}
	})
}
