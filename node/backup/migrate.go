package backup

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// This file deals with what 0.3.0 has left behind. Its backups have today's format.

// markerPrefix begins the pattern of a policy without effect, by which 0.3.0 has marked a restore. The topics were open
// meanwhile, so such a restore can only start over.
const markerPrefix = "nsqmesh-restore-"

// isMarker reports whether a rule is the dummy policy by which 0.3.0 marks a running restore.
func isMarker(r policy.Rule) bool { return strings.HasPrefix(r.Pattern, markerPrefix) }

// hasMarker reports whether 0.3.0 has begun this restore and not finished it.
func (m *marks) hasMarker() bool { return m.found.Of(m.legacyMarker) != nil }

// resembles guesses whether a backup of 0.3.0, which does not name its mesh, is of the same one.
func (s *Summary) resembles(old *Summary) bool {
	if len(old.Policies) > 0 && len(s.Policies) == 0 {
		return false
	}
	return len(old.Topics) == 0 || slices.ContainsFunc(s.Topics, func(t Topic) bool {
		return slices.ContainsFunc(old.Topics, func(other Topic) bool { return other.Name == t.Name })
	})
}
