package raftstore

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	pooledConns     = 3                      // which raft keeps to each server
	staleConnWithin = 100 * time.Millisecond // a slower failure is not caused by a stale connection
)

// transport wraps raft's transport and tracks the progress of other members, which raft does not expose.
type transport struct {
	*raft.NetworkTransport
	group    *group
	requests chan raft.RPC // of other servers, and of this one to itself
	end      func()
	mu       sync.Mutex
	peers    map[raft.ServerID]progress
}

// progress holds the leader's view of another member.
type progress struct {
	term    uint64    // of the leader
	matched uint64    // the newest entry that both have; 0 is unknown
	heard   time.Time // its last answer, or when the leader began to ask

	answered time.Time // when it last accepted a request of the leader
}

// silent returns how long ago the last answer was; 0 if the leader has not asked yet.
func (p progress) silent() time.Duration {
	if p.heard.IsZero() {
		return 0
	}
	return time.Since(p.heard)
}

func newTransport(c *raft.NetworkTransportConfig, g *group) *transport {
	ctx, end := context.WithCancel(context.Background())
	t := &transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(c), group: g, requests: make(chan raft.RPC), end: end, peers: map[raft.ServerID]progress{},
	}
	go t.receive(ctx)
	return t
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// receive passes the requests of other servers on until the transport is closed.
func (t *transport) receive(ctx context.Context) {
	for {
		select {
		case q := <-t.NetworkTransport.Consumer():
			select {
			case t.requests <- q:
			case <-ctx.Done():
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

func (t *transport) Close() error {
	t.end()
	return t.NetworkTransport.Close()
}

func (t *transport) AppendEntries(id raft.ServerID, at raft.ServerAddress, q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	heartbeat := q.PrevLogEntry == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0
	if !heartbeat {
		if err := t.awaitAnswer(id, q.Term); err != nil {
			return err
		}
	} else if time.Since(t.progress(id, q.Term).answered) < t.group.o.beat {
		a.Term, a.Success = q.Term, true
		return nil // raft sends ten heartbeats in the time that a follower waits for one, even if entries flow
	}
	err := t.NetworkTransport.AppendEntries(id, at, q, a)
	if err == nil && !a.Success && !a.NoRetryBackoff && a.Term == q.Term && len(q.Entries) > 0 {
		err = errNotWritten
	}
	matched := uint64(0)
	if err == nil && a.Success {
		matched = q.PrevLogEntry // 0 in a heartbeat
		if n := len(q.Entries); n > 0 {
			matched = q.Entries[n-1].Index
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[id]
	if q.Term != p.term {
		p = progress{term: q.Term, heard: time.Now()}
	}
	if err == nil {
		p.heard = time.Now()
	}
	if err == nil && a.Success {
		p.answered = p.heard
	}
	if matched > 0 {
		p.matched = matched
	}
	t.peers[id] = p
	return err
}

// awaitAnswer holds entries back from a member that does not answer heartbeats. Raft would try to send them, less and less often, and
// a member that is back would get none, and so not count for a majority, for up to ten seconds.
func (t *transport) awaitAnswer(id raft.ServerID, term uint64) error {
	for t.progress(id, term).silent() > t.group.o.Timeout {
		if !t.group.sendsTo(id, term) {
			return errSilent
		}
		time.Sleep(t.group.o.Timeout / 20)
	}
	return nil
}

var errSilent = errors.New("that server has stopped answering")

// errNotWritten replaces the answer of a server that could not write the entries to its disk. Raft would take that answer to mean that
// the logs differ: the leader would go back an entry each time, and replace the other's log by an old snapshot in the end.
var errNotWritten = errors.New("that server could not write to its log")

// RequestPreVote fails while this server cannot write to its log: it would be elected and step down at once.
func (t *transport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse) error {
	if err := t.group.disk.probe(); err != nil {
		return err
	}
	return retryStale(func() error { return t.NetworkTransport.RequestPreVote(id, at, q, a) })
}

// RequestVote asks again if it fails at once. Raft's connections may lead to an earlier run of that server, and fail when they are
// used; raft itself would not ask again before the next election.
func (t *transport) RequestVote(id raft.ServerID, at raft.ServerAddress, q *raft.RequestVoteRequest, a *raft.RequestVoteResponse) error {
	return retryStale(func() error { return t.NetworkTransport.RequestVote(id, at, q, a) })
}

func retryStale(ask func() error) (err error) {
	for range pooledConns + 1 {
		begin := time.Now()
		if err = ask(); err == nil || time.Since(begin) > staleConnWithin {
			break
		}
	}
	return err
}

// progress returns another server's progress, as this one has seen it while leading a term.
func (t *transport) progress(id raft.ServerID, term uint64) progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[id]; p.term == term {
		return p
	}
	return progress{}
}

// streams are the connections between servers, for raft's transport.
type streams struct {
	net.Listener
	group *group
}

type address string

func (address) Network() string  { return "raft" }
func (a address) String() string { return string(a) }

func (s streams) Addr() net.Addr { return address(s.group.o.Server) }

func (s streams) Accept() (net.Conn, error) { return s.wrap(s.Listener.Accept()) }

func (s streams) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return s.wrap(s.group.o.Dial(string(to), timeout))
}

func (s streams) wrap(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return stream{c, s.group}, nil
}

type stream struct {
	net.Conn
	group *group
}

func (s stream) Write(b []byte) (int, error) {
	if s.group.hung() {
		return 0, errHung
	}
	if err := s.group.disk.failure(); err != nil {
		return 0, err
	}
	return s.Conn.Write(b)
}
