package policies

import (
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// versions holds the logical time of the latest change of each pattern, even if that was its
// removal. Those pile up forever, so it files a pattern under the texts before its first star and
// after its last, which a topic can look up.
type versions struct {
	mu sync.RWMutex

	// counters holds the logical time at which each pattern's policy was last set or removed.
	counters map[string]uint64

	// prefixes holds the prefix of each key of starred, so that sum can skip the other prefixes of a
	// topic.
	prefixes map[string]bool

	// starred lists the patterns that have a star, by their text before the first star and after the
	// last.
	starred map[ends][]string
}

// ends holds the text of a pattern before its first star and after its last.
type ends struct{ prefix, suffix string }

func newVersions() *versions {
	return &versions{counters: map[string]uint64{}, prefixes: map[string]bool{}, starred: map[ends][]string{}}
}

// set records the logical time of a pattern's latest change, and indexes the pattern if it is new
// and has a star.
func (v *versions) set(pattern string, counter uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, known := v.counters[pattern]
	v.counters[pattern] = counter
	if prefix, _, hasStar := strings.Cut(pattern, "*"); hasStar && !known {
		key := ends{prefix, pattern[strings.LastIndex(pattern, "*")+1:]}
		v.prefixes[prefix], v.starred[key] = true, append(v.starred[key], pattern)
	}
}

// sum adds up the logical times of the latest changes of all patterns that match a topic. The result
// rises whenever one of their policies changes.
func (v *versions) sum(topic string) uint64 {
	v.mu.RLock()
	defer v.mu.RUnlock()
	sum := v.counters[topic]
	for i := range len(topic) + 1 {
		if !v.prefixes[topic[:i]] {
			continue
		}
		for j := i; j <= len(topic); j++ {
			for _, pattern := range v.starred[ends{topic[:i], topic[j:]}] {
				if policy.Matches(pattern, topic) {
					sum += v.counters[pattern]
				}
			}
		}
	}
	return sum
}
