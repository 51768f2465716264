package policy

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// Rules are related in only two ways: their patterns overlap, or one sends dead letters to a topic of
// the other. A change travels with the letters, so the policy of a topic is found against their way.

// Concerned returns the topics, as names or patterns, whose policies depend on those of some
// patterns: their own topics, and all that their dead letters may reach. It skips empty patterns.
func (x *Index) Concerned(patterns ...string) (all []string) {
	seen := map[string]bool{"": true}
	add := func(topics string) {
		if !seen[topics] {
			seen[topics] = true
			all = append(all, topics)
		}
	}
	for _, pattern := range patterns {
		topics, _ := SplitPattern(pattern)
		add(topics)
	}
	follow := func(e *entry) {
		add(e.deadLetterTopic)
		if e.replicas > 1 {
			add(DefaultDeadLetters)
		}
	}
	if seen["*"] { // it overlaps every rule, so the other patterns could add nothing
		x.eachOverlapping("*", follow)
		return all
	}
	for i := 0; i < len(all); i++ {
		x.eachOverlapping(all[i], follow)
	}
	return all
}

// RulesOf returns rules that give a topic, or those of a pattern, and their channels the same
// policies as all rules do. The caller must not change them.
func (x *Index) RulesOf(pattern string) Rules {
	topics, _ := SplitPattern(pattern)
	if p := x.letterPolicy(topics); p != nil {
		return p.rules()
	}
	return x.deciding([]string{topics})
}

// Around returns rules by which a change of a pattern's policy is judged as by all rules. set has
// the settings that the change may bring.
func (x *Index) Around(pattern string, set Policy) Rules {
	return x.deciding(x.Concerned(pattern, set[DeadLetter]))
}

// Doubts is like Rules.Doubts. It looks for related rules only if the settings depend on any.
func (x *Index) Doubts(rule Rule) []string {
	replaces := rule.Policy[ReplaceSetting] != ""
	if !replaces && !rule.mayConflict() && rule.Policy[keyWeight] == "" {
		return Rules{rule}.Doubts(rule)
	}
	if !replaces && len(x.RulesOf(rule.Pattern).Doubts(rule)) == 0 {
		return nil
	}
	return x.Around(rule.Pattern, nil).Doubts(rule) // a conflict may involve a dead-letter topic
}

// deciding returns the rules of some topics, given as names or patterns, and those of the topics
// from which dead letters may reach them.
func (x *Index) deciding(asked []string) Rules {
	found := map[*entry]bool{}
	others := sourceKinds{index: x, seen: map[string]bool{}, repeated: map[string]bool{}}
	for _, topics := range asked {
		x.eachOverlapping(topics, func(e *entry) { found[e] = true })
		if Matches(topics, DefaultDeadLetters) {
			x.addMostReplicated(found)
		}
		if len(found) == len(x.all) {
			return x.Rules()
		}
	}
	isNeeded := func(e *entry) bool { return found[e] || !others.repeats(e.topics) }
	followed := map[string]bool{}
	for open := slices.Clone(asked); len(open) > 0; open = open[1:] {
		for sender := range matchedBy(open[0], x.senders, lettersOf) {
			if followed[sender.topics] || !isNeeded(sender) {
				continue
			}
			followed[sender.topics] = true
			open = append(open, sender.topics)
			x.eachOverlapping(sender.topics, func(e *entry) {
				if isNeeded(e) {
					found[e] = true
				}
			})
			if len(found) == len(x.all) {
				return x.Rules()
			}
		}
	}
	return rulesIn(slices.SortedFunc(maps.Keys(found), compareEntries))
}

// addMostReplicated adds the entries from which DefaultDeadLetters inherits: the first two with each number of
// replicas, since a change may remove one of them.
func (x *Index) addMostReplicated(found map[*entry]bool) {
	var added [maxReplicas + 1]int
	for _, e := range x.all {
		if e.replicas > 1 && added[e.replicas] < 2 {
			found[e] = true
			added[e.replicas]++
		}
	}
}

// maxReplicas is the highest value of the setting replicas.
const maxReplicas = 5

// sourceKinds tells the sources of dead letters apart. Thousands of topics may share a dead-letter
// topic, but it inherits the same from all that are stored alike, so one of each kind is enough.
type sourceKinds struct {
	index *Index

	// seen holds the kinds of the topics so far. A kind is made of the storage keys of a topic's own
	// rules, and the ids of the patterns that match it.
	seen map[string]bool

	// repeated remembers the result of repeats, which is asked again for each rule of a topic.
	repeated map[string]bool
}

// repeats reports whether an earlier call has named another topic of the same kind.
func (s sourceKinds) repeats(topic string) bool {
	if hasStar(topic) || s.index.isDeadLetterTopic(topic) {
		return false
	}
	if repeated, known := s.repeated[topic]; known {
		return repeated
	}
	kind := append(make([]byte, 0, 256), defaultsKey(topic))
	s.index.eachOverlapping(topic, func(e *entry) {
		if e.topics == topic {
			kind = append(kind, e.storageKey...)
		} else {
			kind = binary.BigEndian.AppendUint64(kind, e.id)
		}
	})
	s.repeated[topic] = s.seen[string(kind)]
	if !s.repeated[topic] {
		s.seen[string(kind)] = true
	}
	return s.repeated[topic]
}

// storageKey returns a text that is equal for the rules of two topics only if they mean the same to a
// dead-letter topic.
func (r Rule) storageKey() string {
	_, channels := SplitPattern(r.Pattern)
	text := fmt.Appendf(nil, "%s:%s", r.Source, channels)
	for _, name := range slices.Concat([]string{DeadLetter, durability, replicas, retain, retainBytes, HomeSetting}, needingHome) {
		value, sets := r.Policy[name]
		if name == ScheduleSetting && (Policy{name: value}).needsHome() {
			text = append(text, " scheduled"...) // its times do not matter
		} else if sets {
			text = fmt.Appendf(text, " %s=%q", name, value)
		}
	}
	return string(text) + "\n"
}
