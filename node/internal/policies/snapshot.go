package policies

import (
	"maps"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// snapshot holds the policies of one moment. It never changes.
type snapshot struct {
	*policy.Index

	// These count rules, so that no change has to search all of them again.
	ofMesh   int
	homed    int         // see policy.Rules.Homed
	byAge    int         // that judge messages by their age
	keeping  int         // see policy.Keeping
	bySize   int         // with retain-bytes
	replicas map[int]int // by the number above 1 that they ask for
}

// newSnapshot returns the snapshot of a node that has only the policies of its config file.
func newSnapshot(file []policy.Rule) *snapshot {
	s := &snapshot{Index: policy.NewIndex(file), replicas: map[int]int{}}
	for _, rule := range s.Rules() {
		s.count(rule, 1)
	}
	return s
}

// with returns a snapshot with other policies of the mesh for some patterns. An empty one is removed.
func (s *snapshot) with(changed map[string]policy.Policy) *snapshot {
	next := *s
	next.Index, next.replicas = s.WithAll(changed), maps.Clone(s.replicas)
	for pattern := range changed {
		next.count(meshRule(pattern, s.Of(pattern)), -1)
		next.count(meshRule(pattern, next.Of(pattern)), 1)
	}
	maps.DeleteFunc(next.replicas, func(_, rules int) bool { return rules == 0 })
	return &next
}

func meshRule(pattern string, p policy.Policy) policy.Rule {
	return policy.Rule{Pattern: pattern, Policy: p, Source: policy.Mesh}
}

// count adds n to each count that a rule belongs to.
func (s *snapshot) count(rule policy.Rule, n int) {
	add := func(count *int, belongs bool) {
		if belongs {
			*count += n
		}
	}
	alone := policy.Rules{rule}
	l := alone.ForPattern(rule.Pattern)
	add(&s.ofMesh, rule.Source == policy.Mesh && len(rule.Policy) > 0)
	add(&s.homed, alone.Homed())
	add(&s.byAge, l.Retain > 0 || l.MessageTTL > 0 || !l.Dedupe.IsZero())
	add(&s.keeping, len(policy.Keeping(rule.Policy)) > 0)
	add(&s.bySize, l.RetainBytes > 0)
	for _, replicas := range alone.Replicas() {
		s.replicas[replicas] += n
	}
}
