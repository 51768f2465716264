package registry

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Policies holds the policies of the mesh.
//
// A policy is an intent for all topics that match a pattern. Its text is opaque here. An empty text records that the policy was
// removed, and stays forever, so that a returning node revives no policy. Each node repeats the latest policy of each pattern in its own
// document, under the original stamp, so a policy outlives the node on which it was set.
type Policies struct {
	r *Registry

	// latest holds the latest policy of each pattern. A removed one stays, with an empty text.
	latest map[string]stamped

	// version rises with each change of latest.
	version uint64

	// changed collects the changed patterns for the next call of Changed.
	changed map[string]bool

	// overtaken collects the patterns for the next call of OvertakenEdits, and overtakes signals them.
	overtaken map[string]bool
	overtakes chan struct{}
}

func newPolicies(r *Registry) *Policies {
	return &Policies{
		r: r, latest: map[string]stamped{}, changed: map[string]bool{},
		overtaken: map[string]bool{}, overtakes: make(chan struct{}, 1),
	}
}

const (
	maxPattern = 64
	// MaxPolicy limits the text of a policy, in bytes.
	MaxPolicy = 2048
)

// validPattern reports whether s has the form TOPIC or TOPIC:CHANNEL.
func validPattern(s string) bool {
	topic, channel, ofChannels := strings.Cut(s, ":")
	return validPart(topic) && (!ofChannels || validPart(channel))
}

// validPart reports whether s is a name, or would be one without its stars.
func validPart(s string) bool {
	plain := strings.ReplaceAll(s, "*", "")
	return len(s) <= maxPattern && s != "" && (plain == "" || plain == "#ephemeral" || names.ValidTopic(plain))
}

// policyFits reports whether a pattern is valid, and its policy not too long.
func policyFits(pattern, text string) bool {
	return validPattern(pattern) && len(text) <= MaxPolicy
}

// Set replaces the policy of a pattern on all nodes; an empty text removes it. It returns false if the pattern or text is
// not valid.
func (ps *Policies) Set(pattern, text string) bool {
	ps.r.mu.Lock()
	defer ps.r.commitAndUnlock()
	fits := policyFits(pattern, text)
	if fits {
		ps.r.putStamped(key(kindPolicy, pattern), stamped{stamp: ps.r.nextStamp(), text: text}, noExpiry)
	}
	return fits
}

// All returns the texts of all policies by pattern.
func (ps *Policies) All() map[string]string {
	ps.r.mu.Lock()
	defer ps.r.mu.Unlock()
	all := map[string]string{}
	for pattern, v := range ps.latest {
		if v.text != "" {
			all[pattern] = v.text
		}
	}
	return all
}

// Changed returns the texts and logical times of the policies that have changed since the
// last call, by pattern. A removed policy has an empty text. C signals that there are some.
func (ps *Policies) Changed() (texts map[string]string, counters map[string]uint64) {
	ps.r.mu.Lock()
	defer ps.r.mu.Unlock()
	texts, counters = map[string]string{}, map[string]uint64{}
	for pattern := range ps.changed {
		v := ps.latest[pattern]
		texts[pattern], counters[pattern] = v.text, v.stamp.Counter
	}
	ps.changed = map[string]bool{} // a cleared map would stay as slow to read as at its largest
	return texts, counters
}

// Version returns a number that rises whenever the result of All or Counters changes. Unlike those, it is
// quick among many policies.
func (ps *Policies) Version() uint64 {
	ps.r.mu.Lock()
	defer ps.r.mu.Unlock()
	return ps.version
}

// drop forgets the policy of a pattern on this node. r.mu is held.
func (ps *Policies) drop(pattern string) {
	delete(ps.latest, pattern)
	ps.version++
	ps.changed[pattern] = true
}

// adopt stores a policy if it is the latest of its pattern. Every node republishes it, so that it outlives the
// node on which it was set. r.mu is held.
func (ps *Policies) adopt(pattern string, v stamped) {
	ps.r.observeStamp(v.stamp)
	if old, known := ps.latest[pattern]; (known && !old.stamp.Less(v.stamp)) || !policyFits(pattern, v.text) {
		return
	}
	pattern, v.text = strings.Clone(pattern), strings.Clone(v.text)
	ps.latest[pattern] = v
	ps.version++
	ps.changed[pattern] = true
	sleep.Signal(ps.r.changes)
	ps.r.putStamped(key(kindPolicy, pattern), v, noExpiry)
}

// Counters returns the logical time at which the policy of each pattern was last set or removed.
func (ps *Policies) Counters() map[string]uint64 {
	ps.r.mu.Lock()
	defer ps.r.mu.Unlock()
	all := make(map[string]uint64, len(ps.latest))
	for pattern, v := range ps.latest {
		all[pattern] = v.stamp.Counter
	}
	return all
}

// Of returns by pattern the texts of the policies that a node had received when it last
// gossiped, or nil if its document is missing. For a node that is down, they may be older than
// Policies.
func (ps *Policies) Of(owner string) map[string]string {
	ps.r.mu.Lock()
	defer ps.r.mu.Unlock()
	d := ps.r.docs.all[owner]
	if d == nil {
		return nil
	}
	all := map[string]string{}
	for k, e := range d.entries {
		if s, ok := parseKey(k); ok && s.kind == kindPolicy && !e.deleted {
			if text := decodeStamped(e.value, owner).text; text != "" {
				all[s.pattern] = text
			}
		}
	}
	return all
}
