package replicas

import (
	"slices"
	"strings"
)

// A node with a replica is missed when it stops, so replicas belong on the nodes that use replicated topics. Only those create
// a journal, and owning one is the record of that use. Any other node is a bystander. It gets a replica only if that gains a
// zone or too few owners are there, and gives it up when another owner appears.
//
// A sidecar takes no part at all. It announces nothing, except for the replicas that it had before it became one.

// isBystander reports whether a node owns no journal, which makes it a last choice for replicas. The node gossips each
// replica as JOURNAL/SERVER followed by flag letters, and the two ids are equal for the owner.
func (n Node) isBystander() bool {
	for word := range strings.FieldsSeq(n.Note) {
		if id, serverAndFlags, _ := strings.Cut(word, "/"); strings.HasPrefix(serverAndFlags, id) {
			return false
		}
	}
	return true
}

// HasCopies reports whether this node has a replica of any journal.
func (r *Replicas) HasCopies() bool { return len(r.announced()) > 0 }

// StandsBy reports whether this node has no replica, and is not about to create a journal.
func (r *Replicas) StandsBy() bool {
	return !r.HasCopies() && !slices.ContainsFunc(r.o.Wanted(), r.shouldOwn)
}

// shouldOwn reports whether this node should have a journal of its own: if it uses a replicated topic, or if the mesh
// is so small that every node gets a replica anyway. There, the first publish then need not wait for a journal.
func (r *Replicas) shouldOwn(replicas int) bool {
	switch {
	case r.o.Sidecar:
		return false
	case r.o.InUse == nil || r.o.InUse():
		return true
	}
	return r.isSynced() && len(r.namedNodes()) <= replicas
}

// isSynced reports whether this node has learnt the members of the mesh since its start.
func (r *Replicas) isSynced() bool {
	select {
	case <-r.o.Synced:
		return true
	default:
		return r.o.Synced == nil
	}
}
