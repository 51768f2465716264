package policies

import (
	"maps"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// snapshot holds the policies of one moment. It never changes.
type snapshot struct {
	*policy.Index

	// ofMesh counts the rules that come from the mesh. It and the counts below are adjusted at each
	// change, which saves searching all rules.
	ofMesh int

	// homed counts the rules that set home, or a setting that needs a home.
	homed int

	// byAge counts the rules with retain, message-ttl or dedupe, which depend on the age of messages.
	byAge int

	// keeping counts the rules that keep messages or their ids, as retain, dedupe and dead-letter do.
	keeping int

	// bySize counts the rules with retain-bytes.
	bySize int

	// replicas counts, for each number of replicas above 1, the rules that ask for it.
	replicas map[int]int
}

// newSnapshot returns the snapshot of a node that has only the policies of its config file.
func newSnapshot(file []policy.Rule) *snapshot {
	s := &snapshot{Index: policy.NewIndex(file), replicas: map[int]int{}}
	for _, rule := range s.Rules() {
		s.count(rule, 1)
	}
	return s
}

// with returns a copy of s in which changed replaces the mesh policies of its patterns. An empty
// policy removes that of its pattern.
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

// count updates the snapshot's counts of rules for one that is added (n is 1) or removed (n is -1).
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
