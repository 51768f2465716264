package raftstore

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestLeaderChangesOneThingAtATime(t *testing.T) {
	voter := func(id string) ServerState { return ServerState{Server: id, Voter: true, Alive: true} }
	away := func(id string) ServerState { return ServerState{Server: id, Voter: true} }
	dead := func(id string) ServerState { return ServerState{Server: id, Voter: true, Overdue: true} }
	gone := func(id string) ServerState { return ServerState{Server: id, Voter: true, Gone: true} }
	spare := func(id string, ready bool) ServerState { return ServerState{Server: id, Alive: true, Ready: ready} }
	for name, c := range map[string]struct {
		roster Roster
		what   Change
		server string
	}{
		"a whole group is left alone":      {Roster{Servers: []ServerState{voter("a"), voter("b"), voter("c")}, Voters: 3}, ChangeNothing, ""},
		"a newcomer gets no vote at first": {Roster{Servers: []ServerState{voter("a")}, Voters: 3}, AddSpare, ""},
		"a newcomer beyond the spares waits": {
			Roster{Servers: []ServerState{voter("a"), spare("b", true)}, Voters: 1, Spares: 1}, ChangeNothing, ""},
		"a spare that is in step fills a vacancy": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), spare("c", true)}, Voters: 3}, PromoteSpare, "c"},
		"a spare that lags does not": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), spare("c", false)}, Voters: 3}, ChangeNothing, ""},
		"all vacancies get a spare at once": {
			Roster{Servers: []ServerState{voter("a"), spare("b", false)}, Voters: 3}, AddSpare, ""},
		"a dead voter stays until there is a spare": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), dead("c")}, Voters: 3}, AddSpare, ""},
		"a dead voter keeps it while the spare lags": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), dead("c"), spare("d", false)}, Voters: 3}, ChangeNothing, ""},
		"a dead voter loses it when a spare is ready": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), dead("c"), spare("d", true)}, Voters: 3}, RemoveServer, "c"},
		"a voter that will not come back loses it without a spare": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), gone("c")}, Voters: 3}, RemoveServer, "c"},
		"a voter that leaves is replaced while it is alive": {
			Roster{Servers: []ServerState{{Server: "a", Voter: true, Alive: true, Leaving: true}, spare("b", true)}, Voters: 1}, PromoteSpare, "b"},
		"a voter that is away for less than the grace stays": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), away("c"), spare("d", true)}, Voters: 3}, ChangeNothing, ""},
		"a server whose disk was wiped goes before one that is away": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), voter("e"), dead("c"), gone("d"), voter("f")}, Voters: 5}, RemoveServer, "d"},
		"nothing is removed where a majority is not alive": {
			Roster{Servers: []ServerState{voter("a"), dead("b"), dead("c"), dead("d"), spare("e", false), spare("f", false)}, Voters: 3},
			ChangeNothing, ""},
		"a second voter is not added to one that is dead": {
			Roster{Servers: []ServerState{voter("a"), dead("b"), dead("c"), spare("d", true), spare("e", true)}, Voters: 3}, ChangeNothing, ""},
		"a dead spare makes room": {
			Roster{Servers: []ServerState{voter("a"), {Server: "b", Overdue: true}}, Voters: 1, Spares: 1}, RemoveServer, "b"},
		"two voters stay although one is gone": {
			Roster{Servers: []ServerState{voter("a"), gone("b")}, Voters: 3, MinVoters: 2}, AddSpare, ""},
		"a third voter comes before that one goes": {
			Roster{Servers: []ServerState{voter("a"), gone("b"), spare("c", true), spare("d", false)}, Voters: 3, MinVoters: 2}, PromoteSpare, "c"},
		"three voters stay of five": {
			Roster{Servers: []ServerState{voter("a"), voter("b"), voter("c"), gone("d"), dead("e")}, Voters: 5, MinVoters: 3}, RemoveServer, "d"},
	} {
		t.Run(name, func(t *testing.T) {
			if what, server := c.roster.Decide(); what != c.what || server != c.server {
				t.Errorf("change %d of %q, want %d of %q", what, server, c.what, c.server)
			}
		})
	}
}

// Each way to replace a machine ends with one that will never come back.
var replacements = map[string]func(old *simNode){
	"drained": func(old *simNode) {
		if err := old.Leave(context.Background()); err != nil {
			old.sim.t.Fatalf("%s does not leave: %v", old.name, err)
		}
		old.halt()
	},
	"forgotten": func(old *simNode) {
		old.crash()
		old.sim.mu.Lock()
		old.forgotten = true
		old.sim.mu.Unlock()
	},
	"stopped for longer than the grace": func(old *simNode) { old.halt() },
}

func TestAllMachinesAreReplacedOneAfterAnother(t *testing.T) {
	for how, end := range replacements {
		for _, size := range []int{3, 4, 5} {
			if testing.Short() && size > 3 {
				continue
			}
			t.Run(fmt.Sprintf("%s, %d nodes", how, size), func(t *testing.T) {
				t.Parallel()
				simulate(t, uint64(size), func(s *sim) {
					for i := range size {
						s.start(i, 3)
					}
					s.formed(3, size-3)
					for i := range size {
						s.start(size+i, 3)
						time.Sleep(3 * time.Second)
						end(s.nodes[i])
						s.formed(3, size-3)
						s.nodes[size+i].must(i, "create", fmt.Sprint("t", i))
					}
					s.waitAgreed()
				})
			})
		}
	}
}

func TestMachineWithAnEmptyDiskTakesTheSeatOfItsName(t *testing.T) {
	simulate(t, 21, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		for i := range 3 {
			s.nodes[i].crash()
			s.nodes[3+i].label = s.nodes[i].label // it has another id
			s.start(3+i, 3)
			if took := s.formed(3, 0); took > 20*time.Second {
				t.Errorf("replacing %s took %v", s.nodes[i].label, took)
			}
			s.nodes[3+i].must(i, "create", fmt.Sprint("t", i))
		}
		s.waitAgreed()
	})
}

func TestLastVoterLeavesOnlyWhenAnotherHasTheCatalog(t *testing.T) {
	simulate(t, 22, func(s *sim) {
		only := s.start(0, 1)
		s.formed(1, 0)
		only.must(1, "create", "t")
		if err := only.Leave(context.Background()); err == nil {
			t.Error("the last voter left, and nobody has the catalog")
		}
		only.leaving.Store(false)
		next := s.start(1, 1)
		time.Sleep(time.Second)
		if err := only.Leave(context.Background()); err != nil {
			t.Fatal(err)
		}
		only.halt()
		s.formed(1, 0)
		next.must(2, "create", "u")
		s.waitAgreed()
	})
}

func TestVoterThatHasLeftGetsNoVoteWhileItsAnnouncementIsLate(t *testing.T) {
	simulate(t, 30, func(s *sim) {
		leader, first, second := s.startThree()
		time.Sleep(2 * promoteDelay)
		leader.missesNotes.Store(true)
		for _, n := range []*simNode{first, second} {
			if err := n.Leave(s.t.Context()); err != nil {
				s.t.Fatal(err)
			}
			time.Sleep(promoteDelay / 2)
			n.halt()
		}
		leader.must(1, "create", "t")
	})
}

func TestServerThatCannotSaveItsTermLeavesItsGroupAlone(t *testing.T) {
	simulate(t, 23, func(s *sim) {
		for i := range 4 {
			s.start(i, 3)
		}
		s.formed(3, 1)
		leader := s.leader()
		full := leader.others()[0]
		full.disk.fail(syscall.ENOSPC)
		leader.TransferLeadership() // so that there is a new term
		s.within(time.Minute, "it says why it left", func() bool { return full.Status().Retired != "" })
		s.within(time.Minute, "the others decide", func() bool {
			_, err := full.do(1, "create", "t")
			return err == nil
		})
		if !full.ledger.has("t") {
			t.Error("it does not follow the others")
		}
	})
}

func TestVoterThatStartsSlowlyKeepsItsSeat(t *testing.T) {
	simulate(t, 24, func(s *sim) {
		for i := range 3 {
			s.start(i, 3)
		}
		s.formed(3, 0)
		slow := s.leader().others()[0]
		slow.crash()
		slow.startDelay = 20 * time.Second
		s.start(slow.index(), 3)
		for range 25 {
			time.Sleep(time.Second)
			st := s.leader().Status()
			if voters, _, _ := st.Seats(); voters != 3 {
				t.Fatalf("%d voters while one starts", voters)
			}
		}
	})
}

func TestVoterThatCannotWriteDoesNotCount(t *testing.T) {
	simulate(t, 25, func(s *sim) {
		leader, full, _ := s.startThree()
		outside := s.start(3, 0)
		fill := func(id int) {
			full.full.Store(true)
			leader.must(id, "create", fmt.Sprint("t", id))
			time.Sleep(time.Minute)
		}
		fill(1)
		for _, n := range []*simNode{leader, full, outside} {
			st := n.Status()
			server, _ := n.find(full.name)
			if voters, alive, _ := st.Seats(); voters != 3 || alive != 2 || !server.CannotWrite {
				s.t.Errorf("%s sees %+v", n.name, st.Servers)
			}
			if err := n.noQuorum(); !strings.Contains(err.Error(), full.name+" (cannot write") {
				s.t.Errorf("%s would refuse a change with %q", n.name, err)
			}
		}
		full.full.Store(false)
		s.formed(3, 0)

		spare := s.start(4, 3)
		fill(2)
		last := leader.Status().LastIndex
		time.Sleep(time.Minute)
		if role, now := spare.Status().Role, leader.Status().LastIndex; role != "voter" || now != last {
			s.t.Errorf("the spare is a %s, and the group has changed %d more times", role, now-last)
		}
		full.full.Store(false)
		s.formed(3, 1)
	})
}

func TestVoterThatBootsLateKeepsItsSeat(t *testing.T) {
	simulate(t, 26, func(s *sim) {
		first, second, late := s.startThree()
		for _, n := range s.running() {
			n.crash()
		}
		for _, n := range []*simNode{first, second} {
			s.mu.Lock()
			clear(n.seen) // notes do not outlive a restart
			s.mu.Unlock()
			s.start(n.index(), 3)
		}
		time.Sleep(5 * time.Minute)
		if servers := first.Status().Servers; len(servers) != 3 {
			s.t.Errorf("the group has %v", servers)
		}
		s.mu.Lock()
		late.forgotten = true
		s.mu.Unlock()
		s.formed(2, 0)
	})
}

func TestOnlyTheLastVoterYieldsItsVote(t *testing.T) {
	simulate(t, 27, func(s *sim) {
		yield := func(n *simNode, leaves bool) {
			s.t.Helper()
			if err := n.YieldLastVote(s.t.Context()); err != nil || n.leaving.Load() != leaves {
				s.t.Fatalf("%s got %v, and leaves: %t", n.name, err, n.leaving.Load())
			}
		}
		voter, outside := s.start(0, 1), s.start(1, 0)
		s.formed(1, 0)
		s.waitAgreed()
		yield(outside, false)
		yield(voter, false) // nobody could take the vote

		spare := s.start(2, 1)
		s.formed(1, 1)
		yield(spare, false)
		ended, cancel := context.WithCancel(s.t.Context())
		cancel()
		if voter.YieldLastVote(ended) == nil {
			s.t.Error("it reports a success although it still has the only vote")
		}
		yield(voter, true)
		if g := spare.group.Load(); !g.Leads() || g.hasVoter(voter.group.Load().o.Server) {
			s.t.Errorf("the group still needs it: %+v", spare.Status())
		}
		voter.Stay()
		s.formed(1, 1)
	})
}

func TestVoteThatWasYieldedHalfwayIsNotReportedAsGone(t *testing.T) {
	simulate(t, 28, func(s *sim) {
		leader, n, third := s.startThree()
		leader.crash()
		third.crash()
		n.leaving.Store(true)
		if n.YieldLastVote(s.t.Context()) == nil {
			s.t.Error("it reports a success although it is still a voter")
		}
	})
}

func TestServerWhoseDiskHangsSaysThatItCannotWrite(t *testing.T) {
	simulate(t, 29, func(s *sim) {
		leader, hung, _ := s.startThree()
		defer hung.gate.hang()()
		leader.must(1, "create", "t")
		s.within(time.Minute, "its announcement", func() bool {
			p, _ := byServer(leader.peers(), hung.group.Load().o.Server)
			return p.CannotWrite
		})
	})
}

func TestWhichServersCanStandInForAVoter(t *testing.T) {
	simulate(t, 30, func(s *sim) {
		leader, voter, _ := s.startThree()
		spare := s.start(3, 3)
		s.formed(3, 1)
		g := leader.group.Load()
		withFull := func(full ...*simNode) *Store {
			peers := leader.peers()
			for i, p := range peers {
				peers[i].CannotWrite = slices.Contains(full, s.byName(p.Node))
			}
			return idleStore(s.t, Options{}, peers...)
		}
		if withFull().awaitsSpare(g) || !withFull(voter).awaitsSpare(g) || withFull(voter, spare).awaitsSpare(g) {
			s.t.Error("a voter that leaves must wait exactly if a spare can replace one that cannot write")
		}

		full := []peer{{MeshNode{Alive: true}, announcement{Server: "s", CannotWrite: true}}}
		if state := withFull().serverState(g, raft.Server{ID: "s", Suffrage: raft.Voter}, full); state.Alive {
			s.t.Errorf("a voter that cannot write is %+v", state)
		}
		if state := withFull().serverState(g, raft.Server{ID: "s", Suffrage: raft.Nonvoter}, nil); state.Alive || state.Gone {
			s.t.Errorf("a spare whose note has just gone is %+v", state)
		}
		if down := describe("s", peer{announcement: full[0].announcement}, true, false); down.CannotWrite {
			s.t.Error("a voter that is down counts as seen")
		}
	})
}
