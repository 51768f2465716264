package raftstore

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// The leader of a group compares it with the nodes of the mesh, and makes one change at a time:
//
//   - A newcomer first gets a copy without a vote. It gets a vote once it is in step and a seat is free.
//   - A server that will not come back loses its seat at once. Its node was drained or forgotten, its disk was wiped, or
//     another node has taken its name. The group is never less safe without a dead server than with it.
//   - A voter that is away for longer than the grace, and may come back, is replaced by a spare if one is ready.

// Seat is a server of a group as its leader sees it.
type Seat struct {
	Server  string
	Voter   bool
	Alive   bool
	Leaving bool // another server is to take its seat
	Gone    bool // it will not come back
	Overdue bool // dead for longer than the grace, or leaving for good
	Ready   bool // a spare that may vote
}

// Change is a change of a group's members.
type Change uint8

// The changes that a leader can make to its group.
const (
	ChangeNothing Change = iota
	AddSpare
	PromoteSpare
	RemoveServer
)

// Roster is a group as its leader sees it, and as it should be.
type Roster struct {
	Seats  []Seat
	Voters int // wanted
	Spares int // wanted beside them
	Least  int // minimum number of voters
}

// Decide returns the one change that brings the group closer to what it should be. Which spare to add is up to the caller.
func (r Roster) Decide() (Change, string) {
	var voters, alive, staying, spares int
	var gone, overdue, ready string
	for _, s := range r.Seats {
		switch {
		case !s.Voter && (s.Gone || s.Overdue):
			return RemoveServer, s.Server
		case !s.Voter:
			spares++
			if s.Ready {
				ready = s.Server
			}
			continue
		case s.Gone:
			gone = s.Server
		case s.Overdue:
			overdue = s.Server
		case !s.Leaving:
			staying++
		}
		voters++
		if s.Alive {
			alive++
		}
	}
	if gone == "" && (ready != "" || voters > r.Voters) {
		gone = overdue
	}
	switch {
	case gone != "" && 2*alive > voters-1 && voters > r.Least:
		return RemoveServer, gone
	case staying < r.Voters && ready != "" && 2*(alive+1) > voters+1:
		return PromoteSpare, ready
	case spares < r.Spares+max(0, r.Voters-staying):
		return AddSpare, ""
	}
	return ChangeNothing, ""
}

// Times records since when each named condition has been true.
type Times map[string]time.Time

// Lasts records whether a condition is true now, and returns for how long it has been true in all consecutive calls.
func (t Times) Lasts(what string, is bool) time.Duration {
	begin, was := t[what]
	switch {
	case !is:
		delete(t, what)
		return 0
	case !was:
		t[what] = time.Now()
		return 0
	}
	return time.Since(begin)
}

const (
	settle = 3 * time.Second  // how long a candidate's announcement may be missing, and how long candidates are the same before they form a group
	stable = 10 * time.Second // how long a spare of the catalog group is in step before it may vote
)

// lead performs the leader's tasks for the catalog group: it names the group and makes one change of members.
func (s *Store) lead(g *group, peers []peer) {
	if s.identify(g); !s.replica.isProven() {
		return
	}
	r := Roster{Voters: s.o.Expect, Spares: s.o.Spares}
	for _, one := range g.servers() {
		r.Seats = append(r.Seats, s.seatOf(g, one, peers))
	}
	what, server := r.Decide()
	if what == AddSpare {
		server = s.applicant(g, peers)
	}
	if server == "" {
		return
	}
	p, _ := byServer(peers, server)
	if err := g.Change(what, server); err != nil {
		s.log.Warn("failed to change the catalog group", "server", server, "node", p.Name, "err", err)
		return
	}
	s.log.Info(map[Change]string{
		AddSpare: "spare added to the catalog group", PromoteSpare: "spare became a voter", RemoveServer: "server removed from the catalog group",
	}[what], "server", server, "node", p.Name)
	s.Look()
}

// applicant returns the first candidate that has no seat and may have one, or "".
func (s *Store) applicant(g *group, peers []peer) (first string) {
	at := s.replica.position()
	for _, p := range peers {
		_, seated := g.seat(p.Server)
		if p.Alive && !p.Leaving && !seated && (first == "" || p.Server < first) &&
			(p.Cluster == "" || p.Cluster == at.Cluster && (p.Generation == at.Generation || !p.State)) {
			first = p.Server
		}
	}
	return first
}

// seatOf combines what raft, the mesh and the leader's memory know of a server.
func (s *Store) seatOf(g *group, one raft.Server, peers []peer) Seat {
	server := string(one.ID)
	p, known := byServer(peers, server)
	dead := s.since.Lasts("dead "+server, !p.Alive)
	inStep := s.since.Lasts("in step "+server, p.Alive && g.inStep(server))
	return Seat{
		Server: server, Voter: one.Suffrage == raft.Voter, Alive: p.Alive, Leaving: p.Leaving,
		Gone:    !p.Alive && (p.Leaving || !known && dead >= settle || replaced(g, p, peers)),
		Overdue: dead > s.o.Grace,
		Ready:   !p.Leaving && inStep >= stable,
	}
}

// replaced reports whether an alive candidate without a vote has the name of a dead one: a new machine in its place.
func replaced(g *group, dead peer, peers []peer) bool {
	return dead.Name != "" && slices.ContainsFunc(peers, func(p peer) bool {
		suffrage, seated := g.seat(p.Server)
		return p.Alive && p.Name == dead.Name && (!seated || suffrage != raft.Voter)
	})
}
