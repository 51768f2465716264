package raftstore

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// do commits a command through a node.
func (n *simNode) do(id int, op, name string) (string, error) {
	b, err := n.Apply(context.Background(), n.ledger.command(id, op, name))
	return string(b), err
}

func (n *simNode) must(id int, op, name string) {
	n.sim.t.Helper()
	if _, err := n.do(id, op, name); err != nil {
		n.sim.t.Fatalf("%s %s on %s: %v", op, name, n.name, err)
	}
	if n.ledger.has(name) != (op == "create") {
		n.sim.t.Errorf("%s %s on %s has no effect there when it returns", op, name, n.name)
	}
}

func TestThreeFreshNodesFormOneGroupInAnyOrder(t *testing.T) {
	for name, wait := range map[string]time.Duration{"at once": 0, "minutes apart": 3 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(s *sim) {
				for i := range 3 {
					s.start(i, 3)
					time.Sleep(wait)
				}
				s.formed(3, 0)
				for i := range 3 {
					s.nodes[i].must(i, "create", "t")
				}
				s.waitAgreed()
			})
		})
	}
}

func TestExtraCandidatesBecomeSparesAndOthersFollow(t *testing.T) {
	simulate(t, 2, func(s *sim) {
		for i := range 5 {
			s.start(i, 3)
		}
		outside := s.start(5, 0)
		s.formed(3, 2)
		outside.must(1, "create", "t")
		s.waitAgreed()
		late := s.start(6, 0)
		s.within(10*time.Second, "a late node has what was committed before", func() bool { return late.ledger.has("t") })
		late.must(2, "delete", "t")
		s.waitAgreed()
	})
}

func TestWriteReturnsAtOnceOnEveryNode(t *testing.T) {
	simulate(t, 13, func(s *sim) {
		for i := range 4 {
			s.start(i, 3)
		}
		s.start(4, 0)
		s.formed(3, 1)
		for i := range 5 {
			time.Sleep(time.Second)
			begin := time.Now()
			s.nodes[i].must(i, "create", fmt.Sprint("t", i))
			if took := time.Since(begin); took > 10*time.Millisecond {
				t.Errorf("a write on %s took %v, want at most 10ms", s.nodes[i].name, took)
			}
		}
		s.waitAgreed()
	})
}

func TestKilledVoterIsReplacedAfterTheGrace(t *testing.T) {
	simulate(t, 3, func(s *sim) {
		for i := range 4 {
			s.start(i, 3)
		}
		outside := s.start(4, 0)
		s.formed(3, 1)
		var dead *simNode
		for _, v := range s.leader().Status().Servers {
			if v.Voter && !v.Leader {
				dead = s.byName(v.Name)
			}
		}
		dead.crash()
		time.Sleep(20 * time.Second)
		if n := len(s.leader().Status().Servers); n != 4 {
			t.Fatalf("%d servers in the group before the grace is over", n)
		}
		s.formed(3, 0)
		s.within(5*time.Second, "a follower sees that the dead voter was removed", func() bool {
			st := outside.Status()
			voters, alive, spares := st.Seats()
			return voters == 3 && alive == 3 && spares == 0 && st.Quorum()
		})
		s.leader().must(1, "create", "t")
		s.start(dead.index(), 3) // which comes back as a spare
		s.formed(3, 1)
		s.waitAgreed()
	})
}

func (s *sim) byName(name string) *simNode {
	for _, n := range s.nodes {
		if n.name == name {
			return n
		}
	}
	return nil
}

func (n *simNode) index() int {
	for i, other := range n.sim.nodes {
		if other == n {
			return i
		}
	}
	return -1
}

func TestWipedDiskIsANewServerAtOnce(t *testing.T) {
	simulate(t, 4, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		s.nodes[0].must(1, "create", "t")
		n := s.nodes[1]
		n.crash()
		n.wipe()
		s.start(1, 3)
		s.within(10*time.Second, "the wiped node knows the catalog", func() bool { return n.ledger.has("t") })
		s.formed(3, 0)
		for _, one := range s.leader().Status().Servers {
			if one.Name == "" {
				t.Errorf("the lost server %s is still in the group", one.ID)
			}
		}
		s.waitAgreed()
	})
}

func TestAllNodesRestartWithOtherAddresses(t *testing.T) {
	simulate(t, 5, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.start(3, 0)
		s.formed(3, 0)
		s.nodes[3].must(1, "create", "t")
		for _, n := range s.running() {
			n.crash()
		}
		time.Sleep(time.Minute)
		for i := range 3 {
			s.start(i, 3)
		}
		s.start(3, 0)
		s.formed(3, 0)
		s.nodes[3].must(2, "create", "u")
		s.waitAgreed()
	})
}

func TestWritesFailInTimeWithoutQuorumAndReadsWork(t *testing.T) {
	simulate(t, 6, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		outside := s.start(3, 0)
		s.formed(3, 0)
		outside.must(1, "create", "t")
		time.Sleep(3 * time.Second) // for the caches
		for i := range 3 {
			s.nodes[i].crash()
		}
		alone := s.start(0, 3)
		again := outside
		again.crash()
		again = s.start(3, 0)
		for _, n := range []*simNode{alone, again} {
			begin := time.Now()
			_, err := n.do(2, "create", "u")
			if !errors.Is(err, ErrNoQuorum) {
				t.Fatalf("%s: %v, want ErrNoQuorum", n.name, err)
			}
			if d := time.Since(begin); d > 5*time.Second {
				t.Errorf("%s returned ErrNoQuorum after %v, want at most 5s", n.name, d)
			}
			if !regexp.MustCompile(`^no quorum: .*; voters seen: \S+; not seen: \S+ \S+$`).MatchString(err.Error()) {
				t.Errorf("%s: %v", n.name, err)
			}
			if !n.ledger.has("t") {
				t.Errorf("%s does not know what was committed before it restarted", n.name)
			}
		}
		s.start(1, 3)
		s.within(10*time.Second, "a majority commits again", func() bool {
			_, err := again.do(3, "create", "v")
			return err == nil
		})
		s.waitAgreed()
	})
}

func TestStoppedLeaderTransfersLeadership(t *testing.T) {
	simulate(t, 7, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		was := s.leader()
		was.stop()
		begin := time.Now()
		other := s.nodes[(was.index()+1)%3]
		other.must(1, "create", "t")
		if d := time.Since(begin); d > 500*time.Millisecond {
			t.Errorf("the first write after a stop of the leader took %v", d)
		}
	})
}

func TestCatalogIsSwitchedOffAndOn(t *testing.T) {
	simulate(t, 8, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		outside := s.start(3, 0)
		if outside.Active() {
			t.Error("the catalog is active before there is a group")
		}
		s.formed(3, 0)
		s.within(10*time.Second, "all know of the group", func() bool { return outside.Active() })
		for _, off := range []bool{true, false} {
			if err := outside.Release(context.Background(), off); err != nil {
				t.Fatal(err)
			}
			for _, n := range s.running() {
				s.within(5*time.Second, "the switch reaches all nodes", func() bool { return n.Active() == !off })
			}
		}
	})
}

func TestGroupsThatMeetRefuseEachOther(t *testing.T) {
	simulate(t, 9, func(s *sim) {
		s.split(s.nodes[:1], s.nodes[1:2]) // before they start, or the first may take the second as its spare
		for i := range 2 {
			s.start(i, 1)
			time.Sleep(10 * time.Second)
		}
		first := s.nodes[0].replica.position().Cluster
		second := s.nodes[1].replica.position().Cluster
		if first == "" || second == "" || first == second {
			t.Fatalf("clusters %q and %q", first, second)
		}
		s.heal()
		time.Sleep(time.Minute)
		if s.nodes[0].replica.position().Cluster != first || s.nodes[1].replica.position().Cluster != second {
			t.Error("one group took over the other")
		}
		if len(s.nodes[0].Status().Servers) != 1 || len(s.nodes[0].loggedForeign) == 0 {
			t.Errorf("group %+v, strangers %v", s.nodes[0].Status().Servers, s.nodes[0].loggedForeign)
		}
	})
}

// A candidate that is cut off just after a leader has added it knows nothing of that, and may form a group of its own.
func TestSpareThatFormedAnotherGroupIsLeftAlone(t *testing.T) {
	simulate(t, 9, func(s *sim) {
		first := s.start(0, 1)
		s.formed(1, 0)
		s.nodes[1].startDelay = time.Millisecond // or raft might connect before the cut
		second := s.start(1, 1)
		s.net.Cut(first.host, second.host) // its note gets through, raft does not
		s.formed(1, 1)
		s.split(s.nodes[:1], s.nodes[1:2])
		s.within(20*time.Second, "a second group", func() bool { return second.Active() && second.Status().Role == string(roleLeader) })
		before := second.Status()
		s.heal()
		time.Sleep(time.Minute)
		if got := first.Status().Servers; len(got) != 1 {
			t.Errorf("the first group has the servers %+v, want its own only", got)
		}
		if got := second.Status(); got.Role != before.Role || got.Term != before.Term || got.LastIndex != before.LastIndex {
			t.Errorf("the second group was %+v and is %+v", before, got)
		}
	})
}

func TestConcurrentCommandsShareEntries(t *testing.T) {
	simulate(t, 14, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		outside := s.start(3, 0)
		s.formed(3, 0)
		before := s.leader().group.Load().raft.LastIndex()
		var clients sync.WaitGroup
		for c := range 100 {
			clients.Go(func() {
				name := fmt.Sprint("t", c)
				for i, want := range []string{`{"Is":false,"Paused":false}`, `{"Is":true,"Paused":false}`} {
					if got, err := outside.do(2*c+i, "create", name); err != nil || got != want {
						t.Errorf("create %s: %s %v, want %s", name, got, err, want)
					}
				}
			})
		}
		clients.Wait()
		if n := s.leader().group.Load().raft.LastIndex() - before; n > 10 {
			t.Errorf("200 commands took %d entries, want at most 10", n)
		}
		s.waitAgreed()
	})
}

func TestLostAnswerDoesNotDelayLaterWrites(t *testing.T) {
	simulate(t, 15, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		outside := s.start(3, 0)
		s.formed(3, 0)
		l := s.leader()
		s.net.Cut(l.host, outside.host) // requests reach the leader, but its answers are lost
		go func() { _, _ = outside.do(1, "create", "first") }()
		time.Sleep(200 * time.Millisecond)
		s.heal()
		begin := time.Now()
		outside.must(2, "create", "second")
		if took := time.Since(begin); took > 200*time.Millisecond {
			t.Errorf("the second waited %v for the first", took)
		}
	})
}

// synctest fails the test if a goroutine waits forever.
func TestRequestsAfterShutdownAreAnswered(t *testing.T) {
	simulate(t, 16, func(s *sim) {
		n := s.start(0, 1)
		s.formed(1, 0)
		r := n.group.Load()
		n.halt()
		for range 20 {
			if err := await(context.Background(), r.raft.Apply([]byte("late"), time.Second)); !errors.Is(err, raft.ErrRaftShutdown) {
				t.Errorf("request after shutdown: got %v, want ErrRaftShutdown", err)
			}
		}
	})
}

func TestOperationsWithoutGroupFailAtOnce(t *testing.T) {
	simulate(t, 17, func(s *sim) {
		n := s.start(0, 0)
		time.Sleep(time.Second)
		begin := time.Now()
		for what, err := range map[string]error{
			"transfer": n.Transfer(context.Background(), ""), "remove": n.Remove(context.Background(), "n1"),
			"off": n.Release(context.Background(), true), "snapshot": n.Snapshot(),
		} {
			if !errors.Is(err, ErrNoGroup) {
				t.Errorf("%s: got %v, want ErrNoGroup", what, err)
			}
		}
		if took := time.Since(begin); took > 0 {
			t.Errorf("the calls took %v, want no wait", took)
		}
	})
}

func TestLeaderWhoseDiskHangsIsReplaced(t *testing.T) {
	simulate(t, 9, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		stuck := s.leader()
		heal := stuck.gate.hang()
		defer heal()
		other := s.nodes[(stuck.index()+1)%3]
		if _, err := other.do(1, "create", "t"); err == nil {
			t.Fatal("a write was committed though the leader's disk hangs")
		}
		s.within(20*time.Second, "another node leads", func() bool {
			l := s.leader()
			return l != nil && l != stuck
		})
		other.must(2, "create", "u")
		stuck.must(3, "create", "v") // at the one that is cut off, too, which follows the others
		heal()
		s.formed(3, 0)
		s.waitAgreed()
	})
}

func TestLeaderWhoseDiskHangsWhileItsGroupChangesIsReplaced(t *testing.T) {
	simulate(t, 10, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		stuck := s.leader()
		heal := stuck.gate.hang()
		defer heal()
		s.start(3, 3) // which the leader adds as a spare: the first write to the disk that hangs
		s.within(30*time.Second, "another node leads", func() bool {
			l := s.leader()
			return l != nil && l != stuck
		})
		heal()
		s.formed(3, 1)
	})
}

// In virtual time, only waiting for a timeout takes long.
func TestLeadershipGoesToALiveVoter(t *testing.T) {
	for name, crash := range map[string]bool{"all voters live": false, "one of them died in step": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 12, func(s *sim) {
				for i := range 3 {
					s.start(i, 3)
				}
				outside := s.start(3, 0)
				s.formed(3, 0)
				outside.must(1, "create", "before")
				time.Sleep(time.Second) // all have it
				old := s.leader()
				others := old.others()
				if crash {
					others[0].crash()
				}
				go old.TransferLeadership()
				time.Sleep(time.Millisecond)
				begin := time.Now()
				outside.must(2, "create", "outside")
				others[1].must(3, "create", "inside")
				if took := time.Since(begin); took > 150*time.Millisecond {
					t.Errorf("the next two writes took %v", took)
				}
				if s.leader() == old {
					t.Error("the leader is the same")
				}
			})
		})
	}
}

// others returns the servers that raft could transfer the leadership to, in the order it prefers if their logs are equal.
func (n *simNode) others() (all []*simNode) {
	for _, one := range n.Status().Servers {
		if one.Name != n.name {
			all = append(all, n.sim.byName(one.Name))
		}
	}
	return all
}
