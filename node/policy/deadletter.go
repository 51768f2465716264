package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A dead letter is as safe as the message was: a dead-letter topic gets the highest durability and replicas of all topics that can send to
// it, whatever its own policies say. That follows from the rules alone, so every node comes to the same result before any letter is sent.

// inheritSafety raises durability and replicas among the settings of a topic to those of its sources. seen holds the topics on the way here,
// because config files can name each other's dead-letter topics in a cycle.
func (r Rules) inheritSafety(topic string, own inForce, seen []string) {
	for _, name := range r.sourcesOf(topic) {
		if slices.Contains(seen, name) {
			continue
		}
		source := r.withoutInherited(name, "")
		r.inheritSafety(name, source, append(seen, topic))
		theirs, ours := source.limits(), own.limits()
		if theirs.Replicas > max(ours.Replicas, 1) {
			own[replicas] = source[replicas]
		}
		if theirs.Durability > ours.Durability {
			// Each of these settings can make the source durable. The first that is set is shown as the origin.
			why := cmp.Or(source[durability], source[retain], source[retainBytes], source[Key], source[Dedupe],
				source[ReplaceSetting], source[ScheduleSetting], source[HomeSetting])
			own[durability] = Effective{durability, theirs.Durability.String(), why.Pattern, why.Source}
		}
	}
}

// sourcesOf returns the topics, as names or patterns, from which a dead-letter topic may inherit durability: those that
// send to it, and either have a rule about storage or are dead-letter topics themselves.
func (r Rules) sourcesOf(topic string) (all []string) {
	for _, sends := range r {
		if sends.Policy[DeadLetter] != topic {
			continue
		}
		topics, channels := SplitPattern(sends.Pattern)
		add := func(name string) {
			if r.withoutInherited(name, channels)[DeadLetter].Value == topic { // unless a more specific rule names another one
				all = append(all, name)
			}
		}
		for _, other := range r {
			if name, ok := commonName(topics, other.Pattern); ok && other.Policy.setsSafety() {
				add(name)
			}
			if name := other.Policy[DeadLetter]; name != "" && name != topic && Matches(topics, name) {
				add(name)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// setsSafety reports whether p has a setting that can make a topic durable.
func (p Policy) setsSafety() bool {
	return cmp.Or(p[durability], p[replicas], p[retain], p[retainBytes]) != "" || p.needsHome()
}

// Dead letters wait until somebody has looked at them. A pattern such as orders* matches orders_dead only by accident, so its limits drop
// nothing there.

// droppingLimits returns the limits that drop messages, each with the settings that it consists of.
func (f inForce) droppingLimits() (all [][]Effective) {
	l, none := f.asWritten(), Limits{}
	if l.replacesOtherThan(none) {
		all = append(all, []Effective{f[ReplaceSetting]})
	}
	if l.ExpiresSoonerThan(none) {
		all = append(all, []Effective{f[MessageTTL]})
	}
	if l.FiltersOtherThan(none) {
		all = append(all, []Effective{f[filter]})
	}
	if l.GivesUpSoonerThan(none) {
		all = append(all, []Effective{f[maxAttempts]})
	}
	if l.DeletesSoonerThan(none) {
		all = append(all, []Effective{f[ChannelIdleDelete]})
	}
	if l.TrimsMoreThan(none) {
		all = append(all, []Effective{f[maxDepth], f[whenFull]})
	}
	return all
}

// isForSources reports whether a limit matches a dead-letter topic only by accident: all its settings come from patterns
// that also cover a source of the dead letters, as orders* covers both orders and orders_dead.
func (r Rules) isForSources(topic string, limit []Effective) bool {
	for _, e := range limit {
		limited, _ := SplitPattern(e.Pattern)
		isCovered := func(sends Rule) bool {
			sources, _ := SplitPattern(sends.Pattern)
			return sends.Policy[DeadLetter] == topic && Matches(limited, sources)
		}
		if topic == "" || limited == topic || !slices.ContainsFunc(r, isCovered) {
			return false
		}
	}
	return true
}

// letterNotes tells the user which limits do or do not drop dead letters after a change. r holds the rules after it.
func (r Rules) letterNotes(c Change) (all []string) {
	_, channels := SplitPattern(c.Pattern)
	isChanged := func(e Effective) bool { return e.Pattern == c.Pattern && c.Set[e.Setting] != "" }
	for _, topic := range r.DeadLetterTopics() {
		if c.Set[DeadLetter] != topic && !Concerns(c.Pattern, topic) {
			continue
		}
		for _, limit := range r.matching(topic, channels).droppingLimits() {
			switch e := limit[0]; {
			case c.Set[DeadLetter] != topic && !slices.ContainsFunc(limit, isChanged): // the change does not concern it
			case r.isForSources(topic, limit):
				all = append(all, fmt.Sprintf("%s of %s drops no dead letters; to limit those, set it for %s", e.Setting, e.Pattern, topic))
			default:
				all = append(all, fmt.Sprintf("%s of %s drops dead letters in %s", e.Setting, e.Pattern, topic))
			}
		}
	}
	return all
}

// targetsOf returns the dead-letter topics to which any channel of a topic may send. dead-letter-topic and max-attempts
// work only together but can come from different rules, so it checks the overlap of each pair.
func (r Rules) targetsOf(topic string) (all []string) {
	r = slices.DeleteFunc(slices.Clone(r), func(one Rule) bool { return !Concerns(one.Pattern, topic) })
	for _, sends := range r {
		for _, counts := range r {
			if sends.Policy[DeadLetter] == "" || counts.Policy[maxAttempts] == "" {
				continue
			}
			_, a := SplitPattern(sends.Pattern)
			_, b := SplitPattern(counts.Pattern)
			if channel, ok := commonName(cmp.Or(a, "*"), cmp.Or(b, "*")); ok {
				if l := r.withoutInherited(topic, channel).limits(); l.MaxAttempts > 0 && l.DeadLetter != "" {
					all = append(all, l.DeadLetter)
				}
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// deadLetterGraph holds for each dead-letter topic where its own dead letters may go. Only such topics can be part of a cycle.
type deadLetterGraph map[string][]string

func (r Rules) deadLetterGraph() deadLetterGraph {
	all := deadLetterGraph{}
	for _, topic := range r.DeadLetterTopics() {
		all[topic] = r.targetsOf(topic)
	}
	return all
}

// cycle returns the shortest cycle of dead-letter topics that begins with the step from one topic to another, or nil.
func (w deadLetterGraph) cycle(from, to string) []string {
	if !slices.Contains(w[from], to) {
		return nil
	}
	seen := map[string]bool{to: true}
	for open := [][]string{{from, to}}; len(open) > 0; open = open[1:] {
		path := open[0]
		for _, next := range w[path[len(path)-1]] {
			longer := append(slices.Clip(path), next)
			if next == from {
				return longer
			}
			if !seen[next] {
				seen[next], open = true, append(open, longer)
			}
		}
	}
	return nil
}

// newCycle returns a cycle of dead-letter topics, as "a -> b -> a", that a change of one pattern has created, or "".
func (r Rules) newCycle(before Rules, pattern string) string {
	if !slices.ContainsFunc(r.DeadLetterTopics(), func(topic string) bool { return Concerns(pattern, topic) }) {
		return ""
	}
	now, old := r.deadLetterGraph(), before.deadLetterGraph()
	for _, from := range r.DeadLetterTopics() {
		for _, to := range now[from] {
			if path := now.cycle(from, to); path != nil && old.cycle(from, to) == nil {
				return strings.Join(path, " -> ")
			}
		}
	}
	return ""
}

// DeadLetterTopics returns the topics that any rule names for dead letters, sorted.
func (r Rules) DeadLetterTopics() (all []string) {
	for _, rule := range r {
		if topic := rule.Policy[DeadLetter]; topic != "" {
			all = append(all, topic)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// DeadLetterTopicsOf returns the dead-letter topics of a topic's channels, sorted.
func (r Rules) DeadLetterTopicsOf(topic string) (all []string) {
	for _, rule := range r {
		if to := rule.Policy[DeadLetter]; to != "" && Concerns(rule.Pattern, topic) {
			if _, channels := SplitPattern(rule.Pattern); r.withoutInherited(topic, channels)[DeadLetter].Value == to {
				all = append(all, to)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Inherited is a setting that a dead-letter topic has only because its sources have it.
type Inherited struct {
	Topic   string `json:"topic"`
	Setting string `json:"setting"`
	Value   string `json:"value"`
	From    string `json:"from"` // the pattern of the policy that sets it for a source
}

// Inherited returns the durability and replicas that dead-letter topics take over from their sources, sorted by topic.
func (r Rules) Inherited() []Inherited {
	all, x := []Inherited{}, NewIndex(r)
	for _, topic := range r.DeadLetterTopics() {
		rules := x.RulesOf(topic)
		own := rules.withoutInherited(topic, "")
		for _, e := range rules.Effective(topic) {
			if e != own[e.Setting] {
				all = append(all, Inherited{topic, e.Setting, e.Value, e.Pattern})
			}
		}
	}
	return all
}
