// Package raftstore keeps one Machine, the catalog, the same on all nodes of a mesh. A few nodes, the candidates, form the
// catalog group and agree by raft on the order of commands. All others follow it. The package does not know what a command
// means.
//
// A candidate has a directory with raft's log and snapshots and a server id that was made with it, so a wiped disk is another server.
// That id is also the server's address; the mesh is asked for its node at each dial, so new IP addresses change nothing. Candidates
// form the group by themselves (bootstrap.go), and its leader compares the voters with the live nodes (voters.go). Nodes outside the
// group read the committed commands from a member (follow.go): the same commands in the same order go into the same machine, so there
// is no other form of the state to merge. Any node takes a write (request.go) and answers when its own machine has it.
//
// replica.mu guards the machine's position and is held while the machine applies a command. Store.mu guards the state of the loops.
// Neither is held while the other is taken, nor while anything blocks on the network. The package never reads a wall clock to decide
// anything, and never shows a machine what is not committed.
//
// This package is a part of the program and may change, except for the types that the API of cmd/server reaches.
package raftstore

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// Options configures a Store.
type Options struct {
	Expect int          // how many voters the group begins with and keeps; 0: this node is no candidate
	Dir    string       // of a candidate: raft's log, snapshots and server id; lost or kept as a whole
	Cache  string       // file with the last committed state; "" keeps none
	Disk   files.System // nil is the real one

	Spares  int           // how many candidates without a vote keep a replica
	Grace   time.Duration // how long a voter may be away before a spare replaces it
	Timeout time.Duration // a leader that is silent for this long is replaced

	Machine Machine
	Network Transport
	Peers   Membership
	Log     *slog.Logger // nil logs nothing

	open func() (disk, string, error) // in place of the directory, for tests
	tune func(*raft.Config)
}

const reconcileEvery = time.Second // between a candidate's regular checks of the group

var discard = slog.New(slog.DiscardHandler)

// Store keeps the machine of one node in step with the others.
type Store struct {
	o           Options
	log         *slog.Logger
	replica     *replica
	group       atomic.Pointer[group] // nil on a node that is no candidate, before Run and after
	runCtx      context.Context       // of Run
	changed     signal                // a leader, a note or the members may have changed
	leaving     atomic.Bool           // this node is leaving the group for good
	targetIndex atomic.Uint64         // the index that a follower must reach
	caughtUp    atomic.Bool           // it has reached it
	outbox      outbox

	// Only the goroutine of reconcileLoop uses these.
	announced       string
	hung            bool
	eligibleServers []string // servers that could form a group
	eligibleSince   time.Time
	since           Times           // since when servers are dead or in step, as long as this one leads
	loggedForeign   map[string]bool // nodes of other groups that were logged

	promiseMu  sleep.Mutex // held while a promise is written
	promisedAt time.Time   // when the last one was given; for one from an earlier run, the start of this one

	mu              sync.Mutex
	leaderlessSince time.Time // since when there is no leader; zero: there is one
	lastLeader      string    // its name
	retired         string    // why this node left its group until its next start
}

// New returns a store that does nothing yet.
func New(o Options) (*Store, error) {
	o.Log = cmp.Or(o.Log, discard)
	if o.open == nil {
		o.open = func() (disk, string, error) { return openDisk(files.On(o.Disk), o.Dir) }
	}
	r, err := newReplica(o.Machine)
	if err != nil {
		return nil, err
	}
	return &Store{
		o: o, log: o.Log, replica: r, leaderlessSince: time.Now(), runCtx: context.Background(),
		since: Times{}, loggedForeign: map[string]bool{}, promisedAt: time.Now(),
	}, nil
}

// Load restores the state that the node had when it stopped. A server announces itself at once: the leader treats a server that no
// node announces as gone, and Run may start much later.
func (s *Store) Load() error {
	if id, _ := serverIDFile(files.On(s.o.Disk), s.o.Dir).Load(nil); id.Found && s.o.Expect > 0 {
		s.publish(announcement{Server: strings.TrimSpace(string(id.Value)), Expect: s.o.Expect, State: true, Role: roleNone})
	}
	return s.replica.loadCache(files.On(s.o.Disk), s.o.Cache, s.log)
}

// Run keeps the catalog up to date until ctx is done. With Expect set, the node runs a raft server. Otherwise, or if
// its raft directory cannot be used, it copies the catalog from the nodes that do.
func (s *Store) Run(ctx context.Context) error {
	life, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the loops go on until raft has stopped
	s.runCtx = life
	var loops sync.WaitGroup
	defer loops.Wait()
	defer cancel()
	if s.o.Expect > 0 {
		if err := s.join(); err != nil {
			s.retire(err.Error())
			s.log.Error("failed to open this node's part of the catalog group; it follows the others until its next start", "err", err)
		}
		defer s.stopRaft()
		defer s.announce()
		defer s.TransferLeadership()
		followers := s.o.Network.StreamListener(PurposeFollow)
		defer followers.Close()
		loops.Go(func() { s.serveFollowers(life, followers) })
	}
	loops.Go(func() { s.followLoop(life) })
	loops.Go(func() { s.cacheLoop(life) })
	s.reconcileLoop(ctx)
	return nil
}

// reconcileLoop compares the group with the mesh after every change and, with Expect set, also on a timer.
func (s *Store) reconcileLoop(ctx context.Context) {
	for {
		changed := s.changed.next()
		s.reconcile()
		var due <-chan time.Time
		if s.o.Expect > 0 {
			due = time.After(reconcileEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-due:
		case <-changed:
		}
	}
}

// Look makes the store check the catalog group now, because a node has come, gone or announced a new raft status.
func (s *Store) Look() { s.changed.wake() }

// reconcile is one round of reconcileLoop: it checks the disk, announces this node, and forms or manages the group.
func (s *Store) reconcile() {
	g := s.group.Load()
	if g != nil {
		if err := g.disk.failure(); err != nil {
			s.log.Error("this node left the catalog group until its next start; it follows the others", "err", err)
			s.retire(err.Error())
		} else if hung := g.hung(); hung != s.hung {
			s.hung = hung
			if hung {
				s.log.Error("this node stays out of the catalog group until its disk responds", "err", errHung)
			} else {
				s.log.Info("the disk of raft's log answers again")
			}
		}
	}
	s.announce()
	peers := s.peers()
	s.checkLeader(peers)
	if g == nil {
		return
	}
	s.checkOtherGroups(peers)
	switch {
	case s.group.Load() == nil: // it has just left
	case !s.hasState():
		s.maybeFormGroup(g, peers)
	case g.Leads():
		s.lead(g, peers)
	default:
		clear(s.since) // only a leader tracks how long servers have been dead or caught up
	}
}

// join starts this node's raft server for the catalog, whether or not it belongs to a group yet.
func (s *Store) join() error {
	d, server, err := s.o.open()
	if err != nil {
		return err
	}
	g, err := startGroup(groupOptions{
		MemberOptions: MemberOptions{
			Server: server, Timeout: s.o.Timeout, Listener: s.o.Network.StreamListener(PurposeRaft), Dial: s.dial, Changed: s.Look, Log: s.log,
		},
		disk: d, machine: fsm{replica: s.replica}, tune: s.o.tune,
	})
	if err != nil {
		return err
	}
	s.group.Store(g)
	return nil
}

// retire stops this node's server in the catalog group until the next start. The node still copies the catalog from the
// others, and a non-voter may replace it.
func (s *Store) retire(why string) {
	s.mu.Lock()
	s.retired = why
	s.mu.Unlock()
	s.stopRaft()
	s.announce()
}

func (s *Store) stopRaft() {
	if g := s.group.Swap(nil); g != nil {
		if err := g.Close(); err != nil {
			s.log.Error("failed to stop raft", "err", err)
		}
	}
}

// hasState reports whether this node belongs to a group, or did: then it never forms one.
func (s *Store) hasState() bool {
	return s.group.Load().HasState() || s.replica.position().Cluster != ""
}

// announce gossips this node's status in the catalog group, or withdraws it if raft does not run here.
func (s *Store) announce() {
	if g := s.group.Load(); g != nil {
		s.publish(s.announcement(g))
	} else {
		s.publish(announcement{})
	}
}

// publish gossips this node's raft status if it has changed. An announcement without a server withdraws the status.
func (s *Store) publish(n announcement) {
	var b []byte
	if n.Server != "" {
		b, _ = json.Marshal(n) // strings and numbers cannot fail
	}
	if s.announced != string(b) {
		s.announced = string(b)
		s.o.Peers.Announce(b)
	}
}

// announcement returns the raft status that this node gossips: its role and term, and the group's members as it knows them.
func (s *Store) announcement(g *group) announcement {
	at := s.replica.position()
	n := announcement{
		Server: g.o.Server, Expect: s.o.Expect, State: g.HasState(), Cluster: at.Cluster, Generation: at.Generation,
		Role: roleNone, Term: g.raft.CurrentTerm(), Leaving: s.leaving.Load(),
	}
	for _, one := range g.servers() {
		r, list := roleSpare, &n.Spares
		if one.Suffrage == raft.Voter {
			r, list = roleVoter, &n.Voters
		}
		*list = append(*list, string(one.ID))
		if string(one.ID) == g.o.Server {
			n.Role = r
		}
	}
	if g.Leads() {
		n.Role = roleLeader
	}
	return n
}

// signal wakes all goroutines that wait for a change. The zero value is ready.
type signal struct {
	mu      sync.Mutex
	waiting chan struct{}
}

// next returns a channel that the next wake closes. Call it before checking the state, so that no change is missed.
func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting == nil {
		s.waiting = make(chan struct{})
	}
	return s.waiting
}

func (s *signal) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting != nil {
		close(s.waiting)
		s.waiting = nil
	}
}
