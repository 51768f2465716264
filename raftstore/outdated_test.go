package raftstore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// startThree starts a group of three voters, and returns the leader first.
func (s *sim) startThree() (leader, second, third *simNode) {
	for i := range 3 {
		s.start(i, 3)
	}
	s.formed(3, 0)
	s.waitAgreed()
	leader = s.leader()
	return leader, leader.others()[0], leader.others()[1]
}

func TestLogOfAnEarlierGenerationNeverRunsAgain(t *testing.T) {
	for _, c := range []struct {
		returning int
		snapshot  bool
	}{{1, false}, {2, false}, {2, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			simulate(t, 31, func(s *sim) {
				kept, second, third := s.startThree()
				for _, n := range s.running() {
					if c.snapshot {
						if err := n.Snapshot(); err != nil {
							s.t.Fatal(err)
						}
					}
					n.crash()
				}
				d, server, _ := kept.disk.open(kept.dir, &gate{})
				time.Sleep(time.Second) // raft names snapshots by the time
				if _, err := recoverDisk(d, server, newLedger(s.truth)); err != nil {
					s.t.Fatal(err)
				}
				s.start(kept.index(), 3)
				s.formed(1, 0)
				kept.must(1, "create", "new")
				lost := []*simNode{second, third}[:c.returning]
				for start := range 2 { // at the second, their caches have the new generation
					for _, n := range lost {
						n.startDelay = 2 * time.Second
						s.start(n.index(), 3)
					}
					time.Sleep(time.Second)
					if servers := kept.Status().Servers; len(servers) != 1 {
						s.t.Errorf("start %d: the recovered group has taken in an old log: %v", start, servers)
					}
					time.Sleep(time.Minute)
					for _, n := range lost {
						if n.Status().Retired == "" || !n.ledger.has("new") {
							s.t.Errorf("start %d: %s has %s: %+v", start, n.name, n.ledger.dump(), n.Status())
						}
						n.halt()
					}
				}
			})
		})
	}
}

func TestRunningLogDoesNotChangeALaterGeneration(t *testing.T) {
	old, _ := newReplica(newLedger(newTruth(t)))
	first := &raft.Log{Index: 1, Data: encodeIdentity(identity{Cluster: "c", Generation: 1})}
	if _, err := old.applyFromLog(first); err != nil {
		t.Fatal(err)
	}
	old.id.Generation++ // as after it has followed the recovered group
	if _, err := old.applyFromLog(&raft.Log{Index: 2, Data: encodeSwitch(entryOff)}); !errors.Is(err, errOutdatedLog) || old.id.Off {
		t.Errorf("an entry of the old log: %v, %+v", err, old.id)
	}
	if _, err := (fsm{old}).Snapshot(); !errors.Is(err, errOutdatedLog) {
		t.Errorf("a snapshot, after which the old log would pass for a new one: %v", err)
	}
}

func TestServerDoesNotVoteUnderAnIDThatItHasGivenUp(t *testing.T) {
	simulate(t, 32, func(s *sim) {
		leader, stale, wiped := s.startThree()
		s.split([]*simNode{stale}, []*simNode{leader, wiped})
		time.Sleep(5 * time.Second)
		leader.must(1, "create", "committed")
		leader.crash()
		wiped.crash()
		wiped.wipe()
		stale.missesNotes.Store(true) // so it still finds the old id on that node
		s.heal()
		s.start(wiped.index(), 3)
		time.Sleep(time.Minute)
		if s.leader() != nil {
			s.t.Fatal("an empty server has elected a voter that lacks a committed entry")
		}
		stale.missesNotes.Store(false)
		s.start(leader.index(), 3)
		s.formed(3, 0)
		s.waitAgreed()
	})
}

func TestServerWithoutItsLogDoesNotAnnounceItsOldID(t *testing.T) {
	simulate(t, 33, func(s *sim) {
		_, n, _ := s.startThree()
		old := n.group.Load().o.Server
		n.crash()
		if err := os.Truncate(filepath.Join(n.dir, fileLog), 0); err != nil {
			s.t.Fatal(err)
		}
		n.startDelay = time.Minute
		if _, announced := byServer(s.start(n.index(), 3).peers(), old); announced {
			s.t.Error("it announces the id of the lost log")
		}
	})
}

func TestRecoveredServerHasANewID(t *testing.T) {
	dir, before := dirWithLog(t, firstEntry(1))
	got, err := Recover(dir, "", newLedger(newTruth(t)))
	if saved, _ := serverID(files.On(nil), dir); err != nil || got.Server == before || saved != got.Server {
		t.Errorf("%s was recovered as %s, and saved as %s: %v", before, got.Server, saved, err)
	}
}

func TestMemberThatHasLostItsLogNeverStartsRaft(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		h := c.all["m0"]
		h.hadLog = true
		if err := h.start(); !errors.Is(err, ErrDamaged) {
			c.t.Errorf("got %v, want ErrDamaged", err)
		}
	})
}

func TestNodeMayLagOnlyWhileItsGroupIsOutOfReach(t *testing.T) {
	simulate(t, 34, func(s *sim) {
		voter, follower := s.start(0, 1), s.start(1, 0)
		s.formed(1, 0)
		s.waitAgreed()
		want := func(when string, mayLag bool) {
			if got := follower.MayLag(s.t.Context()); got != mayLag {
				s.t.Errorf("%s: got %v", when, got)
			}
		}
		want("in a healthy group", false)
		voter.crash()
		want("while the voter is down", true)
		voter.startDelay = time.Minute
		voter = s.start(0, 1)
		want("while the voter starts", true)
		voter.crash()
		voter.startDelay = 0
		s.start(0, 0)
		s.within(time.Minute, "the end of the group", func() bool { return !follower.MayLag(s.t.Context()) })
	})
}

func TestOnlyALeaderWithAQuorumLeadsAll(t *testing.T) {
	simulate(t, 35, func(s *sim) {
		all := []*simNode{s.start(0, 3), s.start(1, 3), s.start(2, 3), s.start(3, 0)}
		s.formed(3, 0)
		s.waitAgreed()
		leader := s.leader()
		for _, n := range all {
			if got := n.LeadsAll(s.t.Context()); got != (n == leader) {
				s.t.Errorf("%s leads all: %t", n.Status().Role, got)
			}
		}
		s.split([]*simNode{leader}, slices.DeleteFunc(all, func(n *simNode) bool { return n == leader }))
		if leader.LeadsAll(s.t.Context()) {
			s.t.Error("a leader that has just been cut off leads all")
		}
	})
}

func TestOnlyALiveNodeWithAnotherHistoryIsApart(t *testing.T) {
	at, alive := identity{Cluster: "c", Generation: 2}, MeshNode{Alive: true}
	for name, c := range map[string]struct {
		peer peer
		want bool
	}{
		"its group":         {peer{alive, announcement{Cluster: "c", Generation: 2}}, false},
		"an earlier state":  {peer{alive, announcement{Cluster: "c", Generation: 1}}, false},
		"a later recovery":  {peer{alive, announcement{Cluster: "c", Generation: 3}}, true},
		"another group":     {peer{alive, announcement{Cluster: "other"}}, true},
		"one that has died": {peer{MeshNode{}, announcement{Cluster: "other"}}, false},
	} {
		if got := at.isApartFrom(c.peer); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// fixedPeers is a Membership that never changes, and notes the last announcement.
type fixedPeers struct {
	Membership
	peers     []peer
	announced announcement
}

func (f *fixedPeers) Announce(note []byte) { json.Unmarshal(note, &f.announced) }

func (f *fixedPeers) Members() (all []MeshNode) {
	for _, p := range f.peers {
		p.Note, _ = json.Marshal(p.announcement)
		all = append(all, p.MeshNode)
	}
	return all
}

// idleStore returns a store that does not run, and sees some peers.
func idleStore(t testing.TB, o Options, peers ...peer) *Store {
	o.Machine, o.Peers = &tape{}, &fixedPeers{peers: peers}
	s, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// dirWithLog returns a raft directory whose log has some entries, and the id of its server.
func dirWithLog(t *testing.T, entries ...*raft.Log) (dir, server string) {
	dir = memoryDir(t)
	d, server, err := openDisk(files.On(nil), dir)
	if err == nil {
		err = errors.Join(d.logs.StoreLogs(entries), d.close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, server
}

func firstEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: encodeIdentity(identity{Cluster: "c", Generation: 1})}
}

func TestOutdatedLogIsRefusedBeforeRaftStarts(t *testing.T) {
	for _, inSnapshot := range []bool{false, true} {
		noCommand := &raft.Log{Index: 1, Term: 1, Type: raft.LogNoop, Data: encodeIdentity(identity{Cluster: "other"})}
		dir, _ := dirWithLog(t, noCommand, firstEntry(2))
		if inSnapshot {
			if _, err := Recover(dir, "", &tape{}); err != nil {
				t.Fatal(err)
			}
		}
		s := idleStore(t, Options{Dir: dir}) // without a network, which it must not need
		s.replica.id = identity{Cluster: "c", Generation: 3}
		if err := s.join(); !errors.Is(err, errOutdatedLog) {
			t.Errorf("with a snapshot: %t; got %v", inSnapshot, err)
		}
	}
}

func TestSnapshotOfAnOutdatedLogDoesNotReplaceTheCatalog(t *testing.T) {
	r, recovered := newTape(t), newTape(t)
	old := snapshotBytes(t, r)
	recovered.id.Generation++
	if err := errors.Join(r.openLog(r.id), r.restore(bytes.NewReader(snapshotBytes(t, recovered)), notFromRaft)); err != nil {
		t.Fatal(err)
	}
	if r.checkLog() == nil {
		t.Error("the log counts as current because the node has followed the recovered group")
	}
	if err := recovered.restore(bytes.NewReader(old), fromRaft); !errors.Is(err, errOutdatedLog) || recovered.id.Generation != 2 {
		t.Errorf("got %v, and generation %d", err, recovered.id.Generation)
	}
}

func TestServerWhoseLogTurnsOutOutdatedConfirmsNothingAndRetires(t *testing.T) {
	for _, commits := range []bool{true, false} {
		simulate(t, 35, func(s *sim) {
			n := s.start(0, 1)
			s.formed(1, 0)
			s.waitAgreed()
			g := n.group.Load()
			synctest.Wait()
			n.replica.mu.Lock()
			n.replica.id.Generation++ // as after it has followed the recovered group
			n.replica.mu.Unlock()
			if commits {
				ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
				defer cancel()
				if _, _, err := g.commit(ctx, encodeSwitch(entryOff)); err == nil {
					s.t.Error("an entry that the catalog has skipped is confirmed")
				}
			}
			n.Look()
			s.within(time.Minute, "its retirement", func() bool { return n.Status().Retired != "" })
		})
	}
}

// hookedTape calls a function before each snapshot.
type hookedTape struct {
	tape
	before func()
}

func (h *hookedTape) Snapshot() func(io.Writer) error {
	h.before()
	return h.tape.Snapshot()
}

func TestRecoverySucceedsOnlyWithALogAndItsNewID(t *testing.T) {
	dir, before := dirWithLog(t)
	_, err := Recover(dir, "", &tape{})
	if saved, _ := serverID(files.On(nil), dir); !errors.Is(err, ErrNothingToRecover) || saved != before {
		t.Errorf("without entries: got %v, and the id %q for %q", err, saved, before)
	}

	dir, _ = dirWithLog(t, firstEntry(1))
	blockID := func() {
		os.Remove(filepath.Join(dir, fileServer))
		os.MkdirAll(filepath.Join(dir, fileServer, "in the way"), 0o700)
	}
	if _, err := Recover(dir, "", &hookedTape{before: blockID}); err == nil {
		t.Error("it succeeds although the new id is not saved")
	}
}

func TestOnlyACandidateAnnouncesItsSavedServer(t *testing.T) {
	dir, server := dirWithLog(t, firstEntry(1))
	for expect, want := range map[int]string{0: "", 3: server} {
		s := idleStore(t, Options{Dir: dir, Expect: expect})
		err := s.Load()
		if got := s.o.Peers.(*fixedPeers).announced; err != nil || got.Server != want {
			t.Errorf("expecting %d voters, it announces %+v: %v", expect, got, err)
		}
	}
}

func TestOnlyALogOfItsOwnGroupLetsANodeLag(t *testing.T) {
	for name, c := range map[string]struct {
		note             announcement
		lacksNotes, want bool
	}{
		"its group":         {note: announcement{Server: "s", State: true, Cluster: "c"}, want: true},
		"another group":     {note: announcement{Server: "s", State: true, Cluster: "other"}},
		"an empty server":   {note: announcement{Server: "s"}},
		"an unknown member": {lacksNotes: true, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := idleStore(t, Options{LacksNotes: func() bool { return c.lacksNotes }}, peer{announcement: c.note})
			s.replica.id.Cluster = "c"
			if got := s.MayLag(t.Context()); got != c.want {
				t.Errorf("%s: got %t", name, got)
			}
		})
	}
}

func TestMemberThatHasKeptItsLogStartsAgain(t *testing.T) {
	simulateMembers(t, func(c *memberSim) {
		h := c.formed(1)[0]
		h.close()
		h.hadLog = true
		h.open()
	})
}

func TestNodeFeedsOnlyFollowersWhoseCatalogItHas(t *testing.T) {
	first, recovered := identity{Cluster: "c", Generation: 1}, identity{Cluster: "c", Generation: 2}
	for name, c := range map[string]struct {
		own, follower identity
		feeds         bool
	}{
		"the same group":        {first, first, true},
		"a new follower":        {first, identity{}, true},
		"a later generation":    {recovered, first, true},
		"an empty disk":         {identity{}, first, false},
		"two empty disks":       {identity{}, identity{}, false},
		"an earlier generation": {first, recovered, false},
		"another group":         {identity{Cluster: "other", Generation: 1}, first, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := idleStore(t, Options{})
			s.replica.id = c.own
			near, far := net.Pipe()
			defer near.Close()
			go func() {
				defer far.Close()
				s.serveFollower(t.Context(), far)
			}()
			json.NewEncoder(near).Encode(position{identity: c.follower})
			if n, _ := near.Read(make([]byte, 1)); (n > 0) != c.feeds {
				t.Errorf("%s: the follower gets a frame: %t", name, n > 0)
			}
		})
	}
}

func TestOutdatedNoteOfAWipedVoterCostsNoNodeItsCatalog(t *testing.T) {
	simulate(t, 36, func(s *sim) {
		leader, stale, wiped := s.startThree()
		leader.must(1, "create", "t")
		s.within(time.Minute, "the entry, and a note that names the group", func() bool {
			p, _ := byServer(stale.peers(), wiped.group.Load().o.Server)
			return stale.ledger.has("t") && p.Cluster != "" && p.Role == roleVoter
		})
		stale.missesNotes.Store(true)
		wiped.missesNotes.Store(true)
		leader.crash()
		wiped.crash()
		wiped.wipe()
		s.mu.Lock()
		clear(wiped.seen) // so it finds nobody to follow, and stays empty
		s.mu.Unlock()
		s.start(wiped.index(), 3)
		if time.Sleep(time.Minute); !stale.ledger.has("t") {
			s.t.Error("the node has copied the empty catalog")
		}
	})
}
