package registry

import (
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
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

// Edit is SetPolicy, and also publishes an edit. describe returns its text for the logical time of the new
// version, and must not call the registry.
func (ps *Policies) Edit(pattern, text string, describe func(now uint64) string) bool {
	ps.r.mu.Lock()
	defer ps.r.commitAndUnlock()
	if !policyFits(pattern, text) {
		return false
	}
	stamp := ps.r.nextStamp()
	if edit := describe(stamp.Counter); len(edit) <= maxEdit {
		ps.r.putStamped(key(kindEdit, pattern), stamped{stamp: stamp, text: edit}, noExpiry)
	} else {
		ps.r.remove(key(kindEdit, pattern))
	}
	ps.r.putStamped(key(kindPolicy, pattern), stamped{stamp: stamp, text: text}, noExpiry)
	return true
}

// Edits returns this node's last edit of a pattern, and the edit of its latest version.
func (ps *Policies) Edits(pattern string) (own, latest Edit) {
	ps.r.mu.Lock()
	defer ps.r.mu.Unlock()
	k := key(kindEdit, pattern)
	v, _ := ps.r.ownValue(k)
	own, latest = Edit{v.stamp, v.text}, Edit{Stamp: ps.latest[pattern].stamp}
	if d := ps.r.docs.all[latest.Stamp.Node]; d != nil && d.has(k) {
		v = decodeStamped(d.entries[k].value, d.owner)
	}
	if v.stamp == latest.Stamp {
		latest.Text = v.text
	}
	return own, latest
}

// DropEdit removes this node's edit of a pattern.
func (ps *Policies) DropEdit(pattern string) {
	ps.r.mu.Lock()
	defer ps.r.commitAndUnlock()
	ps.r.remove(key(kindEdit, pattern))
}

// IsRemovedOn reports whether some nodes all have the removal of a pattern's policy as its latest version, and no other
// than this one has an edit of it. No change can then be unaware of that removal.
func (ps *Policies) IsRemovedOn(pattern string, owners []string) bool {
	ps.r.mu.Lock()
	defer ps.r.mu.Unlock()
	latest := ps.latest[pattern]
	return latest.text == "" && !slices.ContainsFunc(owners, func(owner string) bool {
		d := ps.r.docs.all[owner]
		return d == nil || decodeStamped(d.entries[key(kindPolicy, pattern)].value, owner).stamp != latest.stamp ||
			(d != ps.r.own && d.has(key(kindEdit, pattern)))
	})
}

// Overtakes signals that OvertakenEdits has patterns. Signals may coalesce.
func (ps *Policies) Overtakes() <-chan struct{} { return ps.overtakes }

// OvertakenEdits returns the patterns, since the last call, whose edit on this node needs another look: a later version
// has come, or news of a removal.
func (ps *Policies) OvertakenEdits() []string {
	ps.r.mu.Lock()
	defer ps.r.mu.Unlock()
	patterns := slices.Sorted(maps.Keys(ps.overtaken))
	ps.overtaken = map[string]bool{}
	return patterns
}

// noteOvertaken is called when a version or an edit of a pattern arrives, which may happen in either order. r.mu is held.
func (ps *Policies) noteOvertaken(pattern string) {
	if seeded.Sometimes(seeded.SkipPolicyLock, 1) { // making the edit again would hide that fault
		return
	}
	latest := ps.latest[pattern]
	if own, has := ps.r.ownValue(key(kindEdit, pattern)); has && (own.stamp.Less(latest.stamp) || latest.text == "") {
		ps.overtaken[strings.Clone(pattern)] = true
		sleep.Signal(ps.overtakes)
	}
}
