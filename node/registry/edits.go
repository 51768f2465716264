package registry

import (
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// The latest version of a policy replaces all others, also one that its node has never seen. So the node that makes a
// version publishes an edit beside it, from which the others can tell whether it has their changes.

// maxEdit limits the text of an edit in bytes, which leaves room for its stamp.
const maxEdit = maxValue - 128

// Edit describes a version of a policy.
type Edit struct {
	// Stamp is that of the version.
	Stamp Stamp

	// Text is opaque here. It is empty if the edit has not arrived, or if the version has none, as one
	// from the catalog or from a node of release 1.2.
	Text string
}

// EditPolicy is SetPolicy, and also publishes an edit. describe returns its text for the logical time of the new
// version, and must not call the registry.
func (r *Registry) EditPolicy(pattern, text string, describe func(now uint64) string) bool {
	r.mu.Lock()
	defer r.commitAndUnlock()
	if !policyFits(pattern, text) {
		return false
	}
	stamp := r.nextStamp()
	if edit := describe(stamp.Counter); len(edit) <= maxEdit {
		r.putStamped(key(kindEdit, pattern), stamped{stamp: stamp, text: edit}, noExpiry)
	} else {
		r.remove(key(kindEdit, pattern))
	}
	r.putStamped(key(kindPolicy, pattern), stamped{stamp: stamp, text: text}, noExpiry)
	return true
}

// Edits returns this node's last edit of a pattern, and the edit of its latest version.
func (r *Registry) Edits(pattern string) (own, latest Edit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := key(kindEdit, pattern)
	v, _ := r.ownValue(k)
	own, latest = Edit{v.stamp, v.text}, Edit{Stamp: r.policies[pattern].stamp}
	if d := r.docs.all[latest.Stamp.Node]; d != nil && d.has(k) {
		v = decodeStamped(d.entries[k].value, d.owner)
	}
	if v.stamp == latest.Stamp {
		latest.Text = v.text
	}
	return own, latest
}

// DropEdit removes this node's edit of a pattern.
func (r *Registry) DropEdit(pattern string) {
	r.mu.Lock()
	defer r.commitAndUnlock()
	r.remove(key(kindEdit, pattern))
}

// IsRemovedOn reports whether some nodes all have the removal of a pattern's policy as its latest version, and no other
// than this one has an edit of it. No change can then be unaware of that removal.
func (r *Registry) IsRemovedOn(pattern string, owners []string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	latest := r.policies[pattern]
	return latest.text == "" && !slices.ContainsFunc(owners, func(owner string) bool {
		d := r.docs.all[owner]
		return d == nil || decodeStamped(d.entries[key(kindPolicy, pattern)].value, owner).stamp != latest.stamp ||
			(d != r.own && d.has(key(kindEdit, pattern)))
	})
}

// Overtakes signals that OvertakenEdits has patterns. Signals may coalesce.
func (r *Registry) Overtakes() <-chan struct{} { return r.overtakes }

// OvertakenEdits returns the patterns, since the last call, whose edit on this node needs another look: a later version
// has come, or news of a removal.
func (r *Registry) OvertakenEdits() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	patterns := slices.Sorted(maps.Keys(r.overtaken))
	r.overtaken = map[string]bool{}
	return patterns
}

// noteOvertaken is called when a version or an edit of a pattern arrives, which may happen in either order. r.mu is held.
func (r *Registry) noteOvertaken(pattern string) {
	latest := r.policies[pattern]
	if own, has := r.ownValue(key(kindEdit, pattern)); has && (own.stamp.Less(latest.stamp) || latest.text == "") {
		r.overtaken[strings.Clone(pattern)] = true
		sleep.Signal(r.overtakes)
	}
}
