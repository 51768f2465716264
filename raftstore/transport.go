package raftstore

import (
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// pooledConns is the number of idle connections that raft keeps to each server.
	pooledConns = 3

	// requestBytes is the size at which a request takes no further entry. Smaller requests need more
	// round trips to catch up, and larger ones more memory at both ends.
	requestBytes = 4 << 20

	// entryOverhead is added to the size of each entry, so that requestBytes also bounds their
	// number.
	entryOverhead = 256
)

// transport wraps raft's transport and tracks the progress of other members, which raft does not expose. It also changes requests and
// holds them back, so it has to keep two rules that raft v1.7 relies on and does not check:
//
//   - A follower commits up to the end of its own log, even beyond the entries that a request has compared. So no request may name a commit
//     index beyond those, unless the follower's log has nothing else.
//   - Only raft's main loop may change the term or the role, although raft offers to handle heartbeats beside it.
type transport struct {
	*raft.NetworkTransport
	group *group

	// requests feeds raft's main loop with the requests of other servers, and of this one to itself.
	requests chan raft.RPC

	// heartbeats holds at most one heartbeat that is already answered, and that raft has yet to see.
	heartbeats chan raft.RPC

	// express sends a journal's entries to followers, in an encoding that copies less than raft's
	// own.
	express express

	// admitMu is held while an incoming request is adjusted and passed to raft (admit), so that raft
	// gets requests in the order in which they were adjusted.
	admitMu sleep.Mutex

	// catchUp tracks whether this server, as a follower, has reached its leader's commit index.
	catchUp catchUp

	mu sync.Mutex

	// peers holds the progress of the other members, as this server saw it while it led. mu guards
	// it.
	peers map[raft.ServerID]progress
}

// Raft finds these by type assertion.
var (
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

func newTransport(c *raft.NetworkTransportConfig, g *group) *transport {
	t := &transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(c), group: g, peers: map[raft.ServerID]progress{},
		requests: make(chan raft.RPC), heartbeats: make(chan raft.RPC, 1),
		express: express{group: g, idle: map[raft.ServerAddress]*expressStream{}},
	}
	go t.receive()
	go t.passHeartbeats()
	return t
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// receive passes the requests of other servers on until the transport is closed.
func (t *transport) receive() {
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			switch req := rpc.Command.(type) {
			case *raft.RequestPreVoteRequest:
				t.group.vouchFor(&req.RPCHeader, req.LastLogTerm, req.LastLogIndex)
				go t.receivePreVote(rpc, req) // one that waits for raft must not hold up the refusal of later ones
			case *raft.RequestVoteRequest:
				t.group.vouchFor(&req.RPCHeader, req.LastLogTerm, req.LastLogIndex)
				t.admit(rpc)
			case *raft.TimeoutNowRequest:
				t.receiveTransfer(rpc, req)
			default:
				t.admit(rpc)
			}
		case <-t.group.ctx.Done():
			return
		}
	}
}

// passHeartbeats waits for raft apart from receive, which must stay free to refuse pre-votes during a slow write.
func (t *transport) passHeartbeats() {
	for {
		select {
		case rpc := <-t.heartbeats:
			t.pass(rpc)
		case <-t.group.ctx.Done():
			return
		}
	}
}

// admit passes another server's request to raft. It first limits the commit index to the entries that the request
// proves equal, or raft might commit stale ones, and removes the entries that a snapshot covers.
func (t *transport) admit(rpc raft.RPC) {
	t.admitMu.Lock()
	defer t.admitMu.Unlock()
	if entries, is := rpc.Command.(*raft.AppendEntriesRequest); is {
		// Under load a follower always trails the newest commit index, so note if it has reached the previous one.
		t.caughtUp()
		t.catchUp.announced.Store(entries.LeaderCommitIndex)
		if commitsUncompared(entries) {
			entries.LeaderCommitIndex = lastCompared(entries)
		}
		t.skipCompacted(entries)
	}
	if snapshot, is := rpc.Command.(*raft.InstallSnapshotRequest); is {
		t.follow(snapshot)
	}
	t.pass(rpc)
}

// follow gives raft a heartbeat from the sender of a snapshot. The snapshot alone makes a candidate note that leader
// without following it. If the leader has died, the candidate would never forget it, and refuse all votes.
func (t *transport) follow(snapshot *raft.InstallSnapshotRequest) {
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: snapshot.RPCHeader, Term: snapshot.Term}
	t.pass(raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)})
}

// pass gives a request to raft's main loop, unless the group ends first.
func (t *transport) pass(rpc raft.RPC) {
	select {
	case t.requests <- rpc:
	case <-t.group.ctx.Done():
	}
}

func (t *transport) header() raft.RPCHeader { return headerOf([]byte(t.group.o.Server)) }

func headerOf(server []byte) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: server, Addr: server}
}

// skipCompacted removes from a request the entries that this server's snapshot covers. A leader sends them if an answer
// was lost. They were committed and so they match, but raft would refuse them, and then the leader's older snapshot too.
func (t *transport) skipCompacted(req *raft.AppendEntriesRequest) {
	if isHeartbeat(req) || req.PrevLogEntry >= t.group.applied() {
		return
	}
	snapshots, _ := t.group.snapshots.List()
	if len(snapshots) == 0 || req.PrevLogEntry >= snapshots[0].Index {
		return
	}
	req.Entries = req.Entries[min(snapshots[0].Index-req.PrevLogEntry, uint64(len(req.Entries))):]
	req.PrevLogEntry, req.PrevLogTerm = snapshots[0].Index, snapshots[0].Term
}

// caughtUp reports whether this server has had all that its leader had committed, at some moment since it was opened.
func (t *transport) caughtUp() bool {
	r := t.group.started.Load()
	return r != nil && t.catchUp.reached(r.CommitIndex())
}

func (t *transport) Close() error {
	t.group.end()
	return t.NetworkTransport.Close()
}

// AppendEntries implements raft.Transport. It skips surplus requests (heartbeat.go), and entries
// that sendEarly has sent already.
func (t *transport) AppendEntries(id raft.ServerID, at raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if (isHeartbeat(req) && !t.awaitHeartbeat(id, req.Term)) || t.skipRepeat(id, req) {
		resp.Term, resp.Success = req.Term, true
		return nil
	}
	if e := t.takeEarly(id, req); e != nil {
		req.Entries, *resp = e.req.Entries, e.resp
		return e.err
	}
	if r := t.group.started.Load(); r != nil && !isHeartbeat(req) {
		if err := t.prepare(r, id, req); err != nil {
			return err
		}
	}
	return t.send(id, at, req, resp)
}

// send sends a request, in our cheaper encoding if it has a journal's entries, and records the follower's progress. If
// the majority did not need this follower, its next entries are delayed so that they share a sync.
func (t *transport) send(id raft.ServerID, at raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := time.Now()
	var err error
	if t.group.isJournal() && !isHeartbeat(req) {
		err = t.express.appendEntries(at, req, resp)
	} else {
		err = t.NetworkTransport.AppendEntries(id, at, req, resp)
	}
	delayNext := err == nil && resp.Success && t.mayDelay(id, req)
	t.update(id, req.Term, func(p *progress) {
		if delayNext {
			p.delayedUntil = sent.Add(batchDelay)
		}
		if len(req.Entries) > 0 {
			p.slow = time.Since(sent) > t.group.o.Timeout && p.silence() < t.group.o.Timeout
		}
		if err == nil {
			p.record(sent, req, resp)
		} else {
			p.logIsPrefix = false // it may have restarted, and found entries whose write had failed
		}
	})
	if err == nil && notWritten(req, resp) {
		return errNotWritten
	}
	return err
}

// prepare holds a request back while its follower is silent or gets its entries in delayed batches. It then adds the
// latest commit index and further entries.
func (t *transport) prepare(r *raft.Raft, id raft.ServerID, req *raft.AppendEntriesRequest) error {
	if err := t.awaitAnswer(id, req.Term); err != nil {
		return err
	}
	if left := time.Until(t.progress(id, req.Term).delayedUntil); left > 0 {
		sleep.For(t.group.ctx, left)
	}
	req.LeaderCommitIndex = r.CommitIndex() // after a long wait, the old one would tell the member that it has caught up
	last := r.LastIndex()
	t.update(id, req.Term, func(p *progress) { p.setTarget(last) })
	t.fill(id, req, last)
	if r.CurrentTerm() != req.Term {
		return errOtherTerm // the entries and the commit index may be those of a later leader
	}
	return nil
}

// lastCompared returns the entry up to which two logs are known to be equal if a request succeeds.
func lastCompared(req *raft.AppendEntriesRequest) uint64 {
	return req.PrevLogEntry + uint64(len(req.Entries))
}

// commitsUncompared reports whether a request's commit index lies beyond the entries that it proves equal in both logs.
// Raft would then commit stale entries that the follower has and the leader does not.
func commitsUncompared(req *raft.AppendEntriesRequest) bool {
	if seeded.Sometimes(seeded.CommitUncompared, 1) {
		return false
	}
	return req.LeaderCommitIndex > lastCompared(req)
}

// fill adds entries to a request, up to index last or requestBytes, unless the member may refuse the
// request. Raft can limit only their number, and no number suits both small entries over a long
// distance and large ones. Raft reads req.Entries again after the call, so it counts the added
// entries as replicated.
func (t *transport) fill(id raft.ServerID, req *raft.AppendEntriesRequest, last uint64) {
	p := t.progress(id, req.Term)
	logsMayDiffer := p.matched != req.PrevLogEntry || (len(req.Entries) == 0 && !p.logIsPrefix)
	if logsMayDiffer || p.refuses {
		return // the member may well refuse the request, so keep it small
	}
	entries, size := req.Entries, sizeOf(req.Entries)
	for index := lastCompared(req) + 1; index <= last && size < requestBytes; index++ {
		l := new(raft.Log)
		if t.group.disk.LogStore.GetLog(index, l) != nil {
			break // raft deals with that when it gets there
		}
		entries = append(entries, l)
		size += sizeOf(entries[len(entries)-1:])
	}
	req.Entries = entries
}

// InstallSnapshot sends a snapshot, and records whether the other server had no room for it. It
// recognizes that error by its text, because only the text crosses the network.
func (t *transport) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	if t.group.isJournal() { // its snapshot lacks the messages, so the member asks for those that it needs
		err = t.group.offer(string(id), req, resp, data)
	} else {
		err = t.NetworkTransport.InstallSnapshot(id, at, req, resp, data)
	}
	t.update(id, req.Term, func(p *progress) { p.refuses = err != nil && strings.Contains(err.Error(), errNoRoom.Error()) })
	return err
}

// update applies change to a member's progress in a term. It ignores an earlier term, and starts
// afresh in a later one.
func (t *transport) update(id raft.ServerID, term uint64, change func(*progress)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[id]
	if term < p.term {
		return
	}
	if now := time.Now(); term > p.term {
		p = progress{term: term, began: now, lastContact: now}
	}
	change(&p)
	t.peers[id] = p
}

// awaitAnswer holds entries back from a member that does not answer heartbeats. Raft would try to send them, less and less often, and
// a member that is back would get none, and so not count for a majority, for up to ten seconds.
func (t *transport) awaitAnswer(id raft.ServerID, term uint64) error {
	for p := t.progress(id, term); p.silence() > t.group.o.Timeout; p = t.progress(id, term) {
		if !t.group.sendsTo(id, term) {
			return errSilent
		}
		time.Sleep(t.group.o.Timeout / 20)
	}
	return nil
}

var errSilent = errors.New("that server has stopped answering")

// notWritten reports whether a follower has failed to store entries. For a log mismatch raft would set NoRetryBackoff.
func notWritten(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	return !resp.Success && !resp.NoRetryBackoff && resp.Term == req.Term && len(req.Entries) > 0
}

// errNotWritten replaces the answer of a server that could not write the entries to its disk. Raft would take that answer to mean that
// the logs differ: the leader would go back an entry each time, and replace the other's log by an old snapshot in the end.
var errNotWritten = errors.New("that server could not write to its log")

// progress returns another server's progress, as this one has seen it while leading a term.
func (t *transport) progress(id raft.ServerID, term uint64) progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[id]; p.term == term {
		return p
	}
	return progress{}
}
