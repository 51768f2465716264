package replicas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/raftstore"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// testMesh is a simulated mesh of hosts.
type testMesh struct {
	t *testing.T

	mu        sync.Mutex // guards what follows
	nodes     map[string]*host
	rafts     map[string]*fakeGroup // by journal
	messages  map[string]int        // by journal
	slow      map[string]bool       // nodes whose replicas do not catch up
	hidden    map[string]string     // by node: another one that it cannot reach, and believes dead
	names     map[string]string     // by id, of the nodes whose name is not their id
	wanted    []int
	asked     int  // calls of Options.Wanted
	failFound bool // the next Found fails, as if the process had died during an earlier attempt

	real *realGroups // if nil, the hosts use fakeGroup instead of raft

	failTransfers bool // so that leaders keep the journals of other owners

	refuseInvitations atomic.Bool
}

func newTestMesh(t *testing.T, replicas int, names ...string) *testMesh {
	w := &testMesh{t: t, nodes: map[string]*host{}, rafts: map[string]*fakeGroup{}, messages: map[string]int{}, wanted: []int{replicas}}
	for _, name := range names {
		w.boot(name)
	}
	t.Cleanup(func() {
		for _, h := range w.nodes {
			h.stop()
			<-h.stopped
		}
	})
	return w
}

const testDisk, testReserve = 10 << 30, 1 << 30

// host is a node with its disk.
type host struct {
	unused atomic.Bool // it has no replicated topic

	w          *testMesh
	node       Node
	dir        string
	disk       testdisk.Disk
	replicas   *Replicas
	stop       context.CancelFunc
	stopped    chan struct{}
	unreadable atomic.Value // the server whose real replica has a bad sector
	used       atomic.Int64 // bytes of its disk

	journals map[string]*journal.Journal // that its broker delivers, by id; nil without real groups
	targets  map[int]string              // that take its publishes
	busy     bool                        // its consumers do not answer
	paused   map[string]bool

	refusesJournals bool            // AddJournal fails
	removalTime     atomic.Int64    // how long RemoveJournal takes
	onRemoval       func(id string) // called with testMesh.mu held
}

func (w *testMesh) boot(name string) *host {
	w.mu.Lock()
	h := w.nodes[name]
	if h == nil {
		h = &host{w: w, dir: w.t.TempDir()}
		w.nodes[name] = h
	}
	h.node = Node{ID: name, Name: cmp.Or(w.names[name], name), Zone: h.node.Zone, Instance: h.node.Instance + 1, Alive: true, Note: h.node.Note, Sidecar: h.node.Sidecar}
	h.journals, h.targets, h.paused = map[string]*journal.Journal{}, nil, map[string]bool{}
	h.replicas = New(Options{
		DataPath: h.dir, Disk: &h.disk, Node: name, Mesh: w, Nodes: h.view, Open: h.open, Broker: h, Grace: 10 * time.Minute,
		InUse: func() bool { return !h.unused.Load() }, Sidecar: h.node.Sidecar,
		Announce: func(note string) { w.change(func() { h.node.Note = note }) },
		Forgotten: func(node string) bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.nodes[node] == nil
		},
		Wanted: func() []int {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.asked++
			return w.wanted
		},
		Space: func() (free, reserve int64) { return testDisk - h.used.Load(), testReserve },
		Log:   h.log(),
	})
	ctx, cancel := context.WithCancel(w.t.Context())
	h.stop, h.stopped = cancel, make(chan struct{})
	w.mu.Unlock()
	go func() {
		defer close(h.stopped)
		if err := h.replicas.Run(ctx); err != nil {
			w.t.Error(err)
		}
	}()
	w.change(func() {})
	return h
}

func (h *host) log() *slog.Logger {
	if !testing.Verbose() {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(h.w.t.Output(), nil)).With("node", h.node.Name)
}

// change calls f under the lock, and then wakes all nodes.
func (w *testMesh) change(f func()) {
	w.mu.Lock()
	f()
	all := slices.Collect(maps.Values(w.nodes))
	w.mu.Unlock()
	for _, h := range all {
		h.replicas.Look()
	}
}

// kill ends a node. The others notice at once.
func (w *testMesh) kill(name string) {
	h := w.nodes[name]
	w.mu.Lock()
	for _, r := range w.rafts {
		r.crash(name)
	}
	w.mu.Unlock()
	if w.real != nil {
		w.real.host(name).Crash()
	}
	w.change(func() { h.node.Alive = false })
	h.stop()
	<-h.stopped
}

func (w *testMesh) forget(name string) { w.change(func() { delete(w.nodes, name) }) }

func (w *testMesh) list() (all []Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.nodes {
		all = append(all, h.node)
	}
	return all
}

// view returns the nodes as this one sees them.
func (h *host) view() []Node {
	all := h.w.list()
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	for i := range all {
		all[i].Alive = all[i].Alive && h.w.hidden[h.node.ID] != all[i].ID
	}
	return all
}

func (w *testMesh) Call(ctx context.Context, node, kind string, body []byte) ([]byte, error) {
	if w.refuseInvitations.Load() && strings.Contains(string(body), doInvite) {
		return nil, errCannotAccept
	}
	w.mu.Lock()
	var callee *Replicas // a restart replaces it
	if h := w.nodes[node]; h != nil && h.node.Alive {
		callee = h.replicas
	}
	w.mu.Unlock()
	if callee == nil || kind != CallKind {
		return nil, errors.New("unreachable")
	}
	time.Sleep(time.Millisecond)
	return callee.Answer(ctx, "", body)
}

// leaders returns the node that delivers each journal.
func (w *testMesh) leaders() map[string]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := map[string]string{}
	for name, h := range w.nodes {
		for id := range h.journals {
			if all[id] != "" {
				w.t.Errorf("%s and %s deliver %s", all[id], name, id)
			}
			all[id] = name
		}
	}
	return all
}

// journalOf returns the journal that a node owns.
func (w *testMesh) journalOf(name string) string {
	for _, g := range w.nodes[name].replicas.all() {
		if s := g.membership(); s.isOwner() && s.Ended == 0 {
			return s.ID
		}
	}
	w.t.Fatalf("%s owns no journal", name)
	return ""
}

func (w *testMesh) members(id string) (all []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.rafts[id].members {
		if m.Voter {
			all = append(all, NodeOf(m.Server))
		}
	}
	slices.Sort(all)
	return all
}

// The host is the broker of its node.

func (h *host) AddJournal(id string, j *journal.Journal, _ int, _ bool) error {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	if h.refusesJournals {
		return errors.New("the broker refuses it")
	}
	h.journals[id] = j
	return nil
}

func (h *host) PublishTo(journals map[int]string, _ ...string) {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	h.targets = journals
}

// target returns the journal that takes the node's publishes with three replicas.
func (h *host) target() (id string, j *journal.Journal) {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	return h.targets[3], h.journals[h.targets[3]]
}

func (h *host) PauseJournal(ctx context.Context, id string) error {
	h.w.mu.Lock()
	h.paused[id] = true
	busy := h.busy
	h.w.mu.Unlock()
	if busy {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (h *host) ResumeJournal(id string) {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	delete(h.paused, id)
}

func (h *host) RemoveJournal(id string) {
	time.Sleep(time.Duration(h.removalTime.Load()))
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	delete(h.journals, id)
	delete(h.paused, id)
	if h.onRemoval != nil {
		h.onRemoval(id)
	}
}

// fakeGroup imitates a raft group, as far as this package can see one. testMesh.mu guards it.
type fakeGroup struct {
	members []raftstore.ReplicaStatus
	open    map[string]*fakeMember
	disks   map[string]uint64 // last entry of each server that has state
	leader  string
	term    uint64
}

type fakeMember struct {
	w       *testMesh
	id      string
	r       *fakeGroup
	server  string
	changed func()
	opened  time.Time
	lost    chan struct{}
	broken  error
	onClose func()
	behind  bool // it has yet to learn that the last message is finished
	applied bool // it has applied its log, which requires a leader
}

func (h *host) open(o Opening) (Member, Replica, error) {
	w, server := h.w, o.Server
	if w.real != nil {
		return w.real.open(h, o)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	id := filepath.Base(filepath.Dir(o.Dir))
	r := w.rafts[id]
	if r == nil {
		r = &fakeGroup{open: map[string]*fakeMember{}, disks: map[string]uint64{}}
		w.rafts[id] = r
	}
	if r.open[server] != nil {
		return nil, nil, errors.New("member is already open")
	}
	if o.HadLog && r.disks[server] == 0 {
		return nil, nil, raftstore.ErrDamaged
	}
	m := &fakeMember{w: w, id: id, r: r, server: server, changed: o.Changed, opened: time.Now(), lost: make(chan struct{})}
	r.open[server] = m
	if r.leader == server { // before it ended
		r.leader = ""
	}
	r.electAfterTimeout(w)
	return m, m, nil
}

// elect makes a server lead if a majority would vote for it.
func (r *fakeGroup) elect(server string) bool {
	votes, voters := 0, 0
	for _, m := range r.members {
		if m.Voter {
			voters++
			if r.open[m.Server] != nil && r.disks[m.Server] <= r.disks[server] {
				votes++
			}
		}
	}
	if r.open[server] == nil || 2*votes <= voters {
		return false
	}
	r.depose()
	r.leader = server
	r.term++
	for _, m := range r.open {
		m.changed()
	}
	return true
}

func (r *fakeGroup) depose() {
	if m := r.open[r.leader]; m != nil {
		close(m.lost)
		m.lost = make(chan struct{})
	}
	r.leader = ""
}

// electAfterTimeout holds an election as raft does, if there is still no leader then.
func (r *fakeGroup) electAfterTimeout(w *testMesh) {
	time.AfterFunc(1500*time.Millisecond, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		for server := range r.open {
			if r.open[r.leader] == nil {
				r.leader = ""
				r.elect(server)
			}
		}
	})
}

func (r *fakeGroup) crash(node string) {
	for server := range r.open {
		if NodeOf(server) == node {
			delete(r.open, server)
		}
	}
}

func (m *fakeMember) locked(f func()) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	f()
}

func (m *fakeMember) Found() (err error) {
	m.locked(func() {
		if m.w.failFound {
			m.w.failFound, err = false, raftstore.ErrDamaged
			return
		}
		m.r.members = []raftstore.ReplicaStatus{{Server: m.server, Voter: true}}
		m.r.disks[m.server] = 1
		m.r.elect(m.server)
	})
	return err
}

func (m *fakeMember) HasState() (has bool) {
	m.locked(func() { has = m.r.disks[m.server] > 0 })
	return has
}

func (m *fakeMember) Leads() (leads bool) {
	m.locked(func() { leads = m.r.leader == m.server && m.r.open[m.server] == m })
	return leads
}

func (m *fakeMember) Fail(err error) {
	m.locked(func() { m.broken = errors.Join(raftstore.ErrDamaged, err) })
	m.changed()
}

func (m *fakeMember) Failure() (err error) {
	m.locked(func() { err = m.broken })
	return err
}

func (m *fakeMember) Status() (s raftstore.MemberStatus) {
	m.locked(func() {
		s = raftstore.MemberStatus{Leader: m.r.leader, Term: m.r.term, Last: m.r.disks[m.server]}
		if m.r.disks[m.server] == 0 {
			return
		}
		s.LastTerm = 1
		m.applied = m.applied || m.r.leader != ""
		s.Unapplied, s.CaughtUp = !m.applied, m.r.leader != "" && m.inStep()
		for _, one := range m.r.members {
			other := m.r.open[one.Server]
			one.InStep = other != nil && other.inStep()
			s.Members = append(s.Members, one)
		}
	})
	return s
}

func (m *fakeMember) inStep() bool {
	return time.Since(m.opened) > 80*time.Millisecond && !m.w.slow[NodeOf(m.server)]
}

func (m *fakeMember) asLeader(f func() error) (err error) {
	m.locked(func() {
		if m.r.leader != m.server {
			err = errors.New("not the leader")
			return
		}
		err = f()
	})
	return err
}

// Change signals added and removed members but not promotions, like raft.
func (m *fakeMember) Change(what raftstore.Change, server string) error {
	if what != raftstore.PromoteSpare {
		defer m.changed()
	}
	return m.asLeader(func() error {
		i := slices.IndexFunc(m.r.members, func(o raftstore.ReplicaStatus) bool { return o.Server == server })
		switch what {
		case raftstore.AddSpare:
			m.r.members = append(m.r.members, raftstore.ReplicaStatus{Server: server})
		case raftstore.PromoteSpare:
			m.r.members[i].Voter = true
		case raftstore.RemoveServer:
			m.r.members = slices.Delete(slices.Clone(m.r.members), i, i+1)
		}
		if m.r.open[server] != nil {
			m.r.disks[server] = m.r.disks[m.server]
		}
		return nil
	})
}

func (m *fakeMember) Transfer(_ context.Context, server string) error {
	return m.asLeader(func() error {
		m.r.disks[server] = m.r.disks[m.server]
		if m.w.failTransfers || !m.r.elect(server) {
			return fmt.Errorf("%s cannot lead", server)
		}
		return nil
	})
}

func (*fakeMember) Supply(wal.Gap) []byte { return nil }

func (m *fakeMember) Elect() { m.locked(func() { m.r.elect(m.server) }) }

func (m *fakeMember) Lead(context.Context) (*journal.Journal, error) { return nil, nil }

func (m *fakeMember) Lost() (lost <-chan struct{}) {
	m.locked(func() { lost = m.lost })
	return lost
}

func (*fakeMember) Follow()         {}
func (*fakeMember) Has(string) bool { return true }

func (m *fakeMember) Usage() map[string]journal.Usage {
	all := map[string]journal.Usage{}
	for topic, n := range m.Unfinished() {
		all[topic] = journal.Usage{Unfinished: n}
	}
	return all
}

func (m *fakeMember) Unfinished() (all map[string]int64) {
	m.locked(func() { all = map[string]int64{"orders": int64(m.w.messages[m.id])} })
	return all
}

func (m *fakeMember) Idle() (idle bool) {
	m.locked(func() { idle = m.w.messages[m.id] == 0 && !m.behind })
	return idle
}

func (m *fakeMember) Close() error {
	m.locked(func() {
		if m.onClose != nil {
			m.onClose()
		}
		if m.r.open[m.server] == m {
			delete(m.r.open, m.server)
			if m.r.leader == m.server {
				m.r.electAfterTimeout(m.w)
			}
		}
	})
	return nil
}
