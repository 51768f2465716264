package durable

import (
	"errors"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A topic with a retention policy keeps its messages after all channels have finished them. They can be read (history.go), and a channel
// can be moved back to them (replay.go).

// ErrNotRetained means that a topic keeps no finished messages to read or deliver again.
var ErrNotRetained = errors.New("the topic keeps no finished messages: set a policy with retain or retain-bytes")

// retentionOf returns the retention that a policy asks for. During a restore, no retained message expires.
func retentionOf(p *policy.Limits) journal.Retention {
	if p == nil {
		return journal.Retention{}
	}
	if p.Restoring && p.Retains() {
		const everything = 1 << 60
		return journal.Retention{Bytes: everything, FromFile: p.RetainFromFile}
	}
	return journal.Retention{Age: p.Retain, Bytes: p.RetainBytes, FromFile: p.RetainFromFile}
}

// retain applies the policy's retention to the topic's streams. A replicated journal may have recorded the retention of
// an earlier leader. That one stays if this node's policy is older. Config files can differ between nodes, so only the
// journal's owner may replace it from a file, or end one that came from a file. t.opening is held.
func (t *Topic) retain() {
	state := t.state.Load()
	for _, s := range state.streams {
		if t.queue.Joining() && s.stored.Retains() { // nothing expires yet: the mesh may have extended the retention
			continue
		}
		r := retentionOf(state.policy)
		r.Shared = r.Bytes > 0 && !s.hasOldLimit(r.Bytes) // the node's journals count towards one limit
		if s.journal.replicated() && t.js.Mesh != nil {
			r.Version = t.js.Mesh.PolicyVersion(t.name)
			recorded := s.stored.Recorded()
			needsOwner := r.FromFile || (recorded.FromFile && !r.Keeps())
			if recorded.Keeps() && (r.Version < recorded.Version || (needsOwner && !s.journal.own)) {
				r = recorded
			}
		}
		s.stored.Retain(r)
	}
}

// Retained counts the retained messages, and those of them that are stored less safely than the policy asks. Both
// include the messages of unconfirmed moves, so that the topic counts as neither idle nor safe meanwhile.
func (t *Topic) Retained() (all, lessSafe int64) {
	state := t.state.Load()
	for _, s := range state.streams {
		n := s.stored.Retained()
		if all += n; state.lessSafe(s) {
			lessSafe += n
		}
	}
	leaving := t.leaving.Load()
	return all + leaving, lessSafe + leaving
}

// lessSafe reports whether a stream's journal is less safe than the policy asks.
func (state *topicState) lessSafe(s *stream) bool {
	return state.durable() && s.journal.safety < state.policy.Safety()
}

// Expiring returns how many retained messages another policy would remove now.
func (t *Topic) Expiring(next policy.Limits) (n int64) {
	for _, s := range t.streams() {
		n += s.stored.Expiring(retentionOf(&next))
	}
	return n
}
