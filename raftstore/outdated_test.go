package raftstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/node/files"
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
	dir := t.TempDir()
	d, before, err := openDisk(files.On(nil), dir)
	if err != nil {
		t.Fatal(err)
	}
	first := &raft.Log{Index: 1, Term: 1, Data: encodeIdentity(identity{Cluster: "c", Generation: 1})}
	if err := errors.Join(d.logs.StoreLog(first), d.close()); err != nil {
		t.Fatal(err)
	}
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
