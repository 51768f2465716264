package raftstore

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// progress holds the leader's view of another member.
type progress struct {
	// term is the leader's term. A later one resets all fields.
	term uint64

	// began is when the leader first turned to the member in this term.
	began time.Time

	// lastContact is the time of the member's last answer, or else began.
	lastContact time.Time

	// acceptedAt is when the leader sent the last request that the member accepted. The member's
	// election timeout began no earlier, which Confirmed relies on.
	acceptedAt time.Time

	// matched is the index of the newest entry that both logs have, or 0 if that is unknown.
	matched uint64

	// committed is the commit index that the member has learned from the last request that it accepted.
	committed uint64

	// refuses is set if the member could not write the last entries, or had no room for a snapshot.
	refuses bool

	// slow is set if the member answers heartbeats, but took longer than a timeout for the last
	// entries. Requests then wait longer, or each would fail and raft would retry less and less often.
	slow bool

	// logIsPrefix is set while the member is known to have no entries that the leader lacks.
	logIsPrefix bool

	// early is a request that carried an entry to the member while the leader was still writing it
	// (sendEarly), or nil. When raft comes to send that entry, it gets this request's answer instead.
	early *earlyRequest

	// delayedUntil is the time until which the leader holds back this member's next entries, so that
	// they share one disk sync. It is set when a majority had the last entries without this member.
	delayedUntil time.Time

	// Lag is measured in time, because entries have any size and rate. The leader notes the end of its log as a target.
	// When matched reaches it, targetSetAt becomes caughtUpAt, and the next request sets a new target.
	targetIndex uint64 // 0 is none
	targetSetAt time.Time

	// caughtUpAt is the latest time for which the member is known to have every entry that the leader
	// had then. The member's lag counts from it. It is zero until the member first catches up.
	caughtUpAt time.Time
}

// setTarget starts a measurement of the member's lag, unless one is running. It notes the time and
// last, the end of the leader's log. Once the member has that index, it counts as caught up to that
// time. The leader calls it before it sends entries.
func (p *progress) setTarget(last uint64) {
	if p.targetIndex == 0 {
		p.targetIndex, p.targetSetAt = last, time.Now()
	}
}

// record updates the progress with the member's response to a request, which left at sent.
func (p *progress) record(sent time.Time, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	p.lastContact = time.Now()
	if resp.Success && sent.After(p.acceptedAt) {
		p.acceptedAt = sent
	}
	if isHeartbeat(req) {
		return
	}
	p.refuses = notWritten(req, resp)
	if !resp.Success {
		p.matched = min(p.matched, resp.LastLog)
		return
	}
	p.matched = lastCompared(req)
	p.committed = min(req.LeaderCommitIndex, p.matched)
	p.logIsPrefix = resp.LastLog <= p.matched
	if p.matched >= p.targetIndex {
		p.targetIndex, p.caughtUpAt = 0, p.targetSetAt
	}
}

// silence returns how long ago the member last answered or, if it has not in this term, how long
// ago the leader first turned to it. It returns 0 if the leader has not done so yet.
func (p *progress) silence() time.Duration {
	if p.lastContact.IsZero() {
		return 0
	}
	return time.Since(p.lastContact)
}

// lag returns for how long, at most, the member has lacked an entry of a log that ends with last.
func (p *progress) lag(last uint64) time.Duration {
	switch {
	case p.matched >= last || p.began.IsZero():
		return 0
	case p.caughtUpAt.IsZero():
		return time.Since(p.began)
	}
	return time.Since(p.caughtUpAt)
}

// maxLag is the lag that still counts as in step, in raft timeouts. In an idle group a target is up
// to one timeout old. So a lower value would put idle members out of step, and a higher one would
// give a vote to a slow member.
const maxLag = 2

// inStep reports whether a member answers, can write, and has all but this leader's latest entries.
func (g *group) inStep(server string) bool {
	p := g.transport.progress(raft.ServerID(server), g.raft.CurrentTerm())
	return !p.caughtUpAt.IsZero() && !p.refuses && p.silence() < g.o.Timeout && p.lag(g.raft.LastIndex()) < maxLag*g.o.Timeout
}

// lease caches until when no other member can be elected by a timeout.
type lease struct {
	term  uint64
	until time.Time
}

// Confirmed reports whether this member leads, and a majority has said so within the last timeout. Leads alone is still true for a moment
// after a process or its network has stood still, while another member has long taken over.
func (g *group) Confirmed() bool {
	term := g.raft.CurrentTerm()
	if g.raft.State() != raft.Leader {
		return false
	}
	if l := g.lease.Load(); l != nil && l.term == term && time.Now().Before(l.until) {
		return true
	}
	now := time.Now()
	var oldest time.Duration // the age of the oldest answer that counts
	confirmed := g.hasQuorum(term, func(p progress) bool {
		age := now.Sub(p.acceptedAt)
		if age < g.o.Timeout {
			oldest = max(oldest, age)
		}
		return age < g.o.Timeout
	})
	if confirmed {
		g.lease.Store(&lease{term, now.Add(g.o.Timeout - oldest)})
	}
	return confirmed
}

// hasQuorum reports whether this leader and the followers that pass a test are a majority of the voters.
func (g *group) hasQuorum(term uint64, test func(progress) bool) bool {
	voters, passing := 0, 0
	for _, server := range g.servers() {
		if server.Suffrage == raft.Voter {
			voters++
			if string(server.ID) == g.o.Server || test(g.transport.progress(server.ID, term)) {
				passing++
			}
		}
	}
	return 2*passing > voters
}

// catchUp tracks on a follower whether it has reached its leader.
type catchUp struct {
	// announced is the commit index in the leader's last request, or 0 if it is unknown.
	announced atomic.Uint64

	// done is set for good once this follower's commit index has reached one that its leader
	// announced.
	done atomic.Bool
}

// reached reports whether this member, whose commit index is given, has ever had all that its leader had committed.
func (c *catchUp) reached(committed uint64) bool {
	if leaderCommit := c.announced.Load(); leaderCommit > 0 && committed >= leaderCommit {
		c.done.Store(true)
	}
	return c.done.Load()
}
