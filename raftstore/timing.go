package raftstore

import (
	"time"

	"github.com/hashicorp/raft"
)

// A journal's entries leave sooner than raft would send them, or later. Neither changes what is committed: raft counts the leader's copy when
// that is on disk, and a follower's when it has answered.
//
//   - Raft sends an entry after the leader's sync, so a publish would wait for two syncs in turn. Here it leaves during that sync, and raft gets
//     the answer when it comes to send the same. A leader whose write fails steps down, so no other entry gets that index and term.
//     The followers may commit that entry all the same, and its publishers send it again.
//   - A follower that answers later than the majority gets its next entries together, after a delay. That saves up to a third of all syncs. If another
//     follower slows down or dies, this one answers first, and is not delayed any more.

const (
	// batchDelay is how long the entries for such a follower are gathered. A longer delay saves more
	// syncs, but a publish may wait that much longer, once, when another follower fails.
	batchDelay = 15 * time.Millisecond

	// maxDelayedBytes is the size of a request after which there is no delay, because the follower
	// might fall behind.
	maxDelayedBytes = 2 << 20
)

// earlyRequest is one that raft has not asked for yet.
type earlyRequest struct {
	req  raft.AppendEntriesRequest
	resp raft.AppendEntriesResponse
	err  error

	// done is closed once resp and err are set.
	done chan struct{}
}

// sendEarly sends an entry of Member.Append to the followers that are up to date, before the leader has written it.
// Their disk syncs then overlap with the leader's.
func (t *transport) sendEarly(r *raft.Raft, l *raft.Log) {
	for _, to := range t.group.servers() {
		p := t.progress(to.ID, l.Term)
		upToDate := p.matched == l.Index-1 && p.logIsPrefix
		if !upToDate || p.refuses || time.Now().Before(p.delayedUntil) {
			continue
		}
		e := &earlyRequest{done: make(chan struct{}), req: raft.AppendEntriesRequest{
			RPCHeader: t.header(), Term: l.Term, Entries: []*raft.Log{l}, LeaderCommitIndex: r.CommitIndex(),
			PrevLogEntry: l.Index - 1, PrevLogTerm: l.Term, // Append follows CatchUp, which has written an entry in this term
		}}
		t.update(to.ID, l.Term, func(p *progress) {
			p.early = e
			p.setTarget(l.Index)
		})
		go func() {
			defer close(e.done)
			e.err = t.send(to.ID, to.Address, &e.req, &e.resp)
		}()
	}
}

// takeEarly waits for and returns the request of sendEarly that carried the first entry of req, or nil if there was none.
func (t *transport) takeEarly(id raft.ServerID, req *raft.AppendEntriesRequest) (e *earlyRequest) {
	t.update(id, req.Term, func(p *progress) {
		if p.early != nil && len(req.Entries) > 0 && p.early.req.PrevLogEntry == req.PrevLogEntry {
			e, p.early = p.early, nil
		}
	})
	if e != nil {
		<-e.done
	}
	return e
}

// mayDelay reports whether a follower's next entries may wait to be batched, which saves disk syncs. They may if a
// quorum had the entries of req before this follower answered, unless it is catching up or might fall behind.
func (t *transport) mayDelay(id raft.ServerID, req *raft.AppendEntriesRequest) bool {
	if len(req.Entries) == 0 || !isFreshAppend(req.Entries[len(req.Entries)-1]) {
		return false
	}
	if sizeOf(req.Entries) >= maxDelayedBytes || t.progress(id, req.Term).matched != req.PrevLogEntry {
		return false
	}
	return t.group.hasQuorum(req.Term, func(p progress) bool { return p.matched >= lastCompared(req) })
}
