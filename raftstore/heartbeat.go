package raftstore

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Raft sends ten heartbeats in the time that a follower waits for one, even if entries flow, and it
// repeats an idle group's commit index for ever. A journal sends neither to a follower that has just
// accepted a request, because each would wake two processes.

func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// awaitHeartbeat holds a heartbeat back until a tick, and reports whether to send it then. All groups
// share the ticks, which are as far apart as the longest wait between two of raft's heartbeats.
//
// Raft counts a skipped heartbeat as contact with the follower. So one that comes early is skipped
// just one tick before the next is due. If it were held any longer, the leader would step down
// during a shorter stall of its followers.
func (t *transport) awaitHeartbeat(id raft.ServerID, term uint64) (needed bool) {
	g := t.group
	if g.o.heartbeatEvery == 0 {
		return true
	}
	neededAt := func() time.Time { return t.progress(id, term).acceptedAt.Add(g.o.heartbeatEvery) }
	tick := g.o.Timeout / 5
	wait := time.Until(sleep.TickAfter(neededAt(), tick))
	switch {
	case wait <= 0:
		return true
	case time.Now().Before(neededAt()):
		sleep.For(g.ctx, wait-tick)
		return false
	}
	// A heartbeat from a leader that has stepped down meanwhile would delay the election.
	return sleep.For(g.ctx, wait) && g.sendsTo(id, term) && time.Now().After(neededAt())
}

// skipRepeat reports whether a request can be left out, because the follower has all its entries,
// knows its commit index, and needs no heartbeat yet. That follower then counts as caught up. One that
// restarts forgets the commit index, but a request to it fails first, which clears logIsPrefix.
func (t *transport) skipRepeat(id raft.ServerID, req *raft.AppendEntriesRequest) (skip bool) {
	if isHeartbeat(req) || len(req.Entries) > 0 {
		return false
	}
	t.update(id, req.Term, func(p *progress) {
		knowsAll := p.logIsPrefix && p.matched == req.PrevLogEntry && p.committed == p.matched
		if skip = knowsAll && time.Since(p.acceptedAt) < t.group.o.heartbeatEvery; skip {
			p.caughtUpAt = time.Now()
		}
	})
	return skip
}

// SetHeartbeatHandler implements raft.Transport, without raft's handler. That would raise the term while the main loop still leads, which
// then writes entries with the term of another leader.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(t.receiveHeartbeat)
}

// receiveHeartbeat passes a heartbeat to the main loop. If it changes neither term nor role it is answered at once, so that a follower's slow
// disk does not cost the leader its majority. That includes a new term that waits for the disk: the answer says only that this server knows
// no later one.
func (t *transport) receiveHeartbeat(rpc raft.RPC) {
	r, term := t.group.started.Load(), rpc.Command.(*raft.AppendEntriesRequest).Term
	known, writing := t.group.disk.term.Load(), t.group.disk.writeBegan.Load() != nil
	follows := term == known || (term > known && writing)
	if r == nil || r.State() != raft.Follower || !follows {
		t.pass(rpc)
		return
	}
	select {
	case t.heartbeats <- raft.RPC{Command: rpc.Command, RespChan: make(chan raft.RPCResponse, 1)}:
	default: // an earlier one still waits
	}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: t.header(), Term: term, LastLog: r.LastIndex(), Success: true}, nil)
}
