package raftstore

import (
	"time"

	"github.com/hashicorp/raft"
)

// MemberStatus describes a group as one member sees it.
type MemberStatus struct {
	Leader  string // server that leads, as far as this member knows; "" is none
	Term    uint64
	Last    uint64 // newest entry in this member's log
	Members []ReplicaStatus

	Unapplied bool // its log has entries that it has not passed to the state machine
}

// ReplicaStatus is one member of a group.
type ReplicaStatus struct {
	Server string
	Voter  bool
	Behind uint64        // on the leader: entries that it lacks
	Silent time.Duration // on the leader: since its last answer; 0 while it answers
	InStep bool          // on the leader: it answers and has nearly all entries, or is the leader
}

// Status returns this member's view of its group. All members list the group in the same order.
func (g *group) Status() MemberStatus {
	_, leader := g.raft.LeaderWithID()
	s := MemberStatus{Leader: string(leader), Term: g.raft.CurrentTerm(), Last: g.raft.LastIndex()}
	s.Unapplied = g.raft.AppliedIndex() < s.Last
	leads := g.Leads()
	for _, one := range g.servers() {
		r := ReplicaStatus{Server: string(one.ID), Voter: one.Suffrage == raft.Voter}
		r.InStep = leads && (r.Server == g.o.Server || g.inStep(r.Server))
		if leads && r.Server != g.o.Server {
			p := g.transport.progress(one.ID, s.Term)
			r.Behind = s.Last - min(p.matched, s.Last)
			if silent := p.silent(); silent > g.o.Timeout {
				r.Silent = silent
			}
		}
		s.Members = append(s.Members, r)
	}
	return s
}

const maxInStepLag = 100 // how many entries behind still count as in step

// inStep reports whether a member answers and has nearly all of this leader's entries.
func (g *group) inStep(server string) bool {
	p := g.transport.progress(raft.ServerID(server), g.raft.CurrentTerm())
	return p.matched > 0 && p.matched+maxInStepLag >= g.raft.LastIndex() && time.Since(p.heard) < g.o.Timeout
}

// Elect starts an election now, without waiting for the leader to time out, as raft does in a leadership transfer. The caller must
// have proof that the leader is dead, because a live one is deposed as well.
func (g *group) Elect() {
	if suffrage, member := g.suffrage(g.o.Server); !member || suffrage != raft.Voter || g.raft.State() == raft.Leader {
		return
	}
	q := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.o.Server), Addr: []byte(g.o.Server)}}
	select {
	case g.transport.requests <- raft.RPC{Command: q, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-time.After(g.o.Timeout):
		g.o.Log.Warn("failed to hold an election: raft does not answer")
	}
}
