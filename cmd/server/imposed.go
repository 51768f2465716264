package server

import (
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// checkImposed returns an error, with the remedy, if this node would harm a mesh by joining it: it
// has a policy that could remove that mesh's messages, or a catalog group of its own, on which the
// mesh's creates, deletes and pauses would then depend.
func (s *Server) checkImposed() error {
	var problems []string
	if s.raft.Active() {
		problems = append(problems, "the mesh would depend on this node's own catalog group: stop the node, "+
			"run nsqmesh raft discard --data-path=DIR catalog, and start it without --raft-bootstrap-expect")
	}
	if advice := adviceToJoin(s.storedRules()); advice != "" {
		problems = append(problems, advice)
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(problems, "; "))
}

// storedRules returns the policies that this node would bring into a mesh.
func (s *Server) storedRules() policy.Rules {
	var all []policy.Rule
	for pattern, text := range s.registry.Policies.All() {
		p, _ := policy.Decode(text) // one that cannot be read has no effect
		all = append(all, policy.Rule{Pattern: pattern, Policy: p, Source: policy.Mesh})
	}
	return policy.NewRules(all)
}

// adviceToJoin says how a node gets rid of the settings that keep it out of a mesh without losing messages of its own.
// It is "" if there are none. General patterns come first, because a specific one may exempt topics from their limits.
func adviceToJoin(rules policy.Rules) string {
	var removing, keeping []string
	for _, rule := range rules {
		if names := rule.Policy.Removing(); len(names) > 0 {
			removing = append(removing, fmt.Sprintf("%s (%s)", rule.Pattern, strings.Join(names, ", ")))
		}
		keeping = append(keeping, policy.Keeping(rule.Policy)...)
	}
	if len(removing) == 0 {
		return ""
	}
	advice := "this node's policies for " + admin.JoinNames(removing) + " could remove messages of the mesh: "
	if slices.Sort(keeping); len(keeping) > 0 {
		advice += "its own messages depend on " + strings.Join(slices.Compact(keeping), ", ") +
			", so first copy that into its config file for its own topics, and restart it; only then "
	}
	return advice + "run nsqmesh policy unset PATTERN SETTING... on this node, in that order, " +
		"and set them after the join if the mesh should have them"
}

// policyDigest returns a hash of this mesh's policies, by which a joining node checks that its own
// would do no harm here. It returns 0, for unknown, until this node has synced with its mesh. It
// also does so if the registry has no policy, but a deleted one or a config file could still matter.
func (s *Server) policyDigest() uint64 {
	if s.hasOthers && !s.ready.joined.Load() {
		return 0
	}
	digest := s.storedDigest()
	// A deleted policy would override that of a joining node, which in turn would override a config file.
	if digest == digestOf(nil) && (len(s.registry.Policies.Counters()) > 0 || s.node.PoliciesKeepMessages()) {
		return 0
	}
	return digest
}

// versionedDigest is the digestOf the policies at one of their versions in the registry.
type versionedDigest struct{ version, digest uint64 }

// storedDigest returns a hash of the policies in the registry. It is cached until they change,
// because the handshake of each link needs it, and there may be thousands of policies.
func (s *Server) storedDigest() uint64 {
	version := s.registry.Policies.Version()
	last := s.lastDigest.Load()
	if last == nil || last.version != version {
		last = &versionedDigest{version, digestOf(s.registry.Policies.All())}
		s.lastDigest.Store(last)
	}
	return last.digest
}

// digestOf hashes a set of policies, given as encoded texts by topic pattern. Nodes compare the
// result, so it must be the same in every release.
func digestOf(policies map[string]string) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%q", policies) // sorted by pattern
	return h.Sum64()
}

// fitsMesh reports whether this node can safely join a mesh whose policies have the given hash. It
// can if the mesh has the same policies, or has none and this node's merely retain messages. A node
// with an active catalog group never fits.
func (s *Server) fitsMesh(digest uint64) bool {
	if s.raft.Active() {
		return false
	}
	return digest == s.storedDigest() || (digest == digestOf(nil) && s.storedRules().RemovesOnlyHistory())
}
