package model

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
)

// rules holds the policies of the mesh by pattern. A deleted one is nil.
type rules map[string]Settings

func matches(pattern, topic string) bool {
	ok, _ := path.Match(pattern, topic) // a name has no character that is special there
	return ok
}

// settingsOf returns what holds for a topic, or nil. For each setting an exact name wins, and then the
// pattern with the most characters besides stars.
func (r rules) settingsOf(topic string) (all Settings) {
	rank := func(pattern string) int {
		if pattern == topic {
			return len(topic) + 1
		}
		return len(pattern) - strings.Count(pattern, "*")
	}
	for _, pattern := range slices.SortedFunc(maps.Keys(r), func(a, b string) int { return cmp.Compare(rank(a), rank(b)) }) {
		if r[pattern] == nil || !matches(pattern, topic) {
			continue
		}
		if all == nil {
			all = Settings{}
		}
		maps.Copy(all, r[pattern])
	}
	maps.DeleteFunc(all, func(name, value string) bool { return value == "off" && name != "dead-letter-topic" }) // which has a default
	return all
}

// SetPattern is like SetPolicy for a pattern, which may have stars. topics are all that the run will use.
// The model takes the other patterns of those topics to have reached all nodes.
//
// No policy excuses a message in a topic to which it has moved, so a wildcard must spare dead letters.
func (m *Model) SetPattern(node int, pattern string, s Settings, topics []string) func(Outcome) {
	next := maps.Clone(m.rules)
	next[pattern] = s
	if !strings.Contains(pattern, "*") {
		topics = []string{pattern}
	}
	var ends []func(Outcome)
	for _, topic := range topics {
		if matches(pattern, topic) {
			ends = append(ends, m.SetPolicy(node, topic, next.settingsOf(topic)))
		}
	}
	return func(o Outcome) {
		if o != Refused {
			m.rules[pattern] = s
		}
		for _, end := range ends {
			end(o)
		}
	}
}
