package registry

import "iter"

// These are the values of keyLeft, the entry of a node that was stopped in order. It is not saved, so it ends with the
// next generation.
const (
	leftHolding = "left"
	leftEmpty   = "empty"
)

// lastRuns is a Membership that keeps how each missing node ended, also when its document is gone.
type lastRuns interface {
	SetLastRun(owner string, generation uint64, left, empty bool)
	LastRun(owner string) (left, empty bool)
	SetSidecar(owner string, sidecar bool)
	IsSidecar(owner string) bool
	SetNote(owner, note string)
	Note(owner string) string
}

// SetLeft publishes that this node is stopping cleanly, and whether it is known to hold nothing that the mesh would
// miss.
func (r *Registry) SetLeft(empty bool) {
	r.mu.Lock()
	defer r.commitAndUnlock()
	value := leftHolding
	if empty {
		value = leftEmpty
	}
	r.put(keyLeft, value, noExpiry)
}

// left reports whether the node has stopped cleanly and, if so, whether it held nothing that the mesh would miss.
func (d *document) left() (left, empty bool) {
	left = !d.alive && d.has(keyLeft)
	return left, left && d.entries[keyLeft].value == leftEmpty
}

// leftEmpty reports whether the node has stopped cleanly, holding nothing that the mesh would miss.
func (d *document) leftEmpty() bool {
	_, empty := d.left()
	return empty
}

// reportLastRun tells gossip a node's generation and, if it is absent, how it stopped. That decides how long it is
// looked for, and whether a forget concerns it. r.mu is held.
func (r *Registry) reportLastRun(d *document) {
	if runs, ok := r.members.(lastRuns); ok {
		left, empty := d.left()
		runs.SetLastRun(d.owner, d.generation, left, empty)
		runs.SetSidecar(d.owner, d.node.Sidecar)
		runs.SetNote(d.owner, d.note(ReplicatedNote))
	}
}

// reportReplicated has gossip save a node's new ReplicatedNote, which is needed when that node is down and its
// document is gone. r.mu is held.
func (r *Registry) reportReplicated(d *document, e entry) {
	if runs, ok := r.members.(lastRuns); ok {
		runs.SetNote(d.owner, e.value)
	}
}

// LastReplicatedNote returns the ReplicatedNote of a node or, if its document is missing, the one that gossip has saved.
func (r *Registry) LastReplicatedNote(owner string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d := r.docs.all[owner]; d != nil {
		return d.note(ReplicatedNote)
	}
	if runs, ok := r.members.(lastRuns); ok {
		return runs.Note(owner)
	}
	return ""
}

// Owners yields the owner and the generation of each document in a digest.
func (r *Registry) Owners(digest []byte) iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for _, e := range decodeDigest(digest) {
			if !yield(e.owner, e.generation) {
				return
			}
		}
	}
}
