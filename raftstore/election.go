package raftstore

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// A vote takes four syncs in a journal and six in the catalog, first at the candidate and then at the
// voter. On a slow disk that is longer than raft's election timeout, so every election would fail.
//
// So a server measures the votes, including those that come too late, and gives its next elections
// the time that they need, until it knows a leader. Elections that fail for another reason, such as a
// split vote or a partition, get no more time. While votes are being stored, pre-votes are refused.

const (
	// diskPatience is the longest that a request waits for another server's disk, beyond its usual time.
	diskPatience = 15 * time.Second

	// writesPerVote is how many values raft stores for a vote: the term, the vote's term and the candidate.
	writesPerVote = 3

	// voteRequestByte is the first byte of raft's RequestVote on the wire.
	voteRequestByte = 1

	// staleConnWithin is how soon a request fails on a stale connection. A slower failure has another
	// cause, and is not retried.
	staleConnWithin = 100 * time.Millisecond
)

// voteWrites holds the durations of the latest writes of terms and votes, the newest first.
type voteWrites [writesPerVote]time.Duration

func (w *voteWrites) add(took time.Duration) {
	copy(w[1:], w[:])
	w[0] = took
}

// voteTime estimates how long a vote takes. It goes by the median, because a single slow write is a stall
// that is over, and because one of a journal's three writes needs no sync.
func (w *voteWrites) voteTime() time.Duration {
	median := slices.Sorted(slices.Values(w[:]))[len(w)/2]
	return min(writesPerVote*median, diskPatience)
}

// vote is one that this server has given.
type vote struct {
	candidate string

	// countedAt is when voters with disks like this one should have stored theirs.
	countedAt time.Time
}

// excludes reports whether another candidate must wait, because it would spoil an election that may still succeed.
func (v *vote) excludes(candidate string) bool {
	return v != nil && candidate != v.candidate && time.Now().Before(v.countedAt)
}

// electionPace adapts raft's election timeout to the time that votes take.
type electionPace struct {
	group *group

	// mu is held while the timeout is changed.
	mu sync.Mutex
}

// allowFor makes the next elections long enough for votes of that duration. It restores the usual
// timeout instead if there is a leader.
func (p *electionPace) allowFor(vote time.Duration) {
	r := p.group.started.Load()
	if r == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c := r.ReloadableConfig()
	c.ElectionTimeout = max(c.ElectionTimeout, 2*min(vote, diskPatience)) // raft waits up to twice as long
	if _, leader := r.LeaderWithID(); leader != "" {
		c.ElectionTimeout = p.group.o.Timeout
	}
	_ = r.ReloadConfig(c) // it refuses only a timeout below that of heartbeats
}

// canvass calls ask, which reports whether it has a final answer. Raft asks only once in an election,
// and a long one would stand still after a passing failure. So canvass repeats the call for as long
// as the election has been extended.
func (p *electionPace) canvass(ask func() (final bool)) {
	g, r := p.group, p.group.started.Load()
	if r == nil {
		ask()
		return
	}
	extension := r.ReloadableConfig().ElectionTimeout - g.o.Timeout
	term, end := r.CurrentTerm(), time.Now().Add(2*extension)
	for !ask() && time.Now().Before(end) {
		pause := g.o.Timeout/2 + rand.N(g.o.Timeout/2) // at random, so that two candidates do not split the vote
		if !sleep.For(g.ctx, pause) || r.State() != raft.Candidate || r.CurrentTerm() != term {
			return
		}
	}
}

// RequestPreVote fails while this server cannot write to its log: it would be elected and step down at once.
func (t *transport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) (err error) {
	t.group.pace.canvass(func() bool {
		if err = t.group.disk.probe(); err == nil {
			err = retryStale(func() error { return t.NetworkTransport.RequestPreVote(id, at, req, resp) })
		}
		return err == nil && (resp.Granted || resp.Term > req.Term)
	})
	return err
}

// RequestVote asks for a vote, and measures how long the voter takes.
func (t *transport) RequestVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) (err error) {
	t.group.pace.canvass(func() bool {
		began := time.Now()
		err = retryStale(func() error { return t.NetworkTransport.RequestVote(id, at, req, resp) })
		if err == nil {
			t.group.pace.allowFor(time.Since(began))
		}
		return err == nil && (resp.Granted || resp.Term > req.Term)
	})
	return err
}

// retryStale repeats a request that fails at once, until all pooled connections are used up. They may
// lead to an earlier run of the other server, and raft would not ask again before the next election.
func retryStale(ask func() error) (err error) {
	for range pooledConns + 1 {
		begin := time.Now()
		if err = ask(); err == nil || time.Since(begin) > staleConnWithin {
			break
		}
	}
	return err
}

// vouchFor lets a candidate with a newer log stand although this server has missed its promotion. Raft v1.7 refuses
// an id that does not vote in the receiver's own log, and only a leader could bring that log up to date.
//
// So the request gets the id of a known voter. That is safe, because requestVote and requestPreVote read the id for
// this test alone: they still compare terms and logs, and store the one vote of a term under the address. The
// candidate counts the votes among its own voters. The test only keeps removed servers from disturbing a group, and
// their logs are older than the entry that has removed them.
func (g *group) vouchFor(candidate *raft.RPCHeader, lastTerm, last uint64) {
	r, id := g.started.Load(), string(candidate.ID)
	if r == nil || g.hasVoter(id) || (g.o.belongs != nil && !g.o.belongs(id)) {
		return
	}
	st := g.Status()
	if isNewer := cmp.Or(cmp.Compare(lastTerm, st.LastTerm), cmp.Compare(last, st.Last)) > 0; !isNewer {
		return
	}
	for _, m := range st.Members {
		if m.Voter && m.Server != g.o.Server { // a sole voter has missed no change
			candidate.ID = []byte(m.Server)
		}
	}
}

// receivePreVote passes a pre-vote to raft, unless another election is under way.
func (t *transport) receivePreVote(rpc raft.RPC, req *raft.RequestPreVoteRequest) {
	if d := t.group.disk; d.voting.Load() || d.lastVote.Load().excludes(string(req.Addr)) {
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: t.header(), Term: req.Term}, nil)
		return
	}
	t.pass(rpc)
}

var errDeclined = errors.New("that server declines the leadership, because its disk is slow")

// receiveTransfer passes a leader's offer of its place to raft, unless this server declines it.
func (t *transport) receiveTransfer(rpc raft.RPC, req *raft.TimeoutNowRequest) {
	if declines := t.group.o.Declines; declines != nil && declines(string(req.ID)) {
		rpc.Respond(&raft.TimeoutNowResponse{RPCHeader: t.header()}, errDeclined)
		return
	}
	t.pass(rpc)
}
