package policy

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"sync"
)

// newCycle returns a cycle of dead-letter topics, as "a -> b -> a", that a change of one pattern has created, or "".
func (r Rules) newCycle(before Rules, pattern string) string {
	topics := r.DeadLetterTopics()
	if !slices.ContainsFunc(topics, func(topic string) bool { return Concerns(pattern, topic) }) {
		return ""
	}
	now := r.deadLetterGraph().onlyCycles()
	old := sync.OnceValue(func() deadLetterGraph { return before.deadLetterGraph().onlyCycles() })
	for _, from := range topics {
		for _, to := range now[from] {
			if _, isOld := slices.BinarySearch(old()[from], to); !isOld {
				return strings.Join(now.cycle(from, to), " -> ")
			}
		}
	}
	return ""
}

// deadLetterGraph holds for each dead-letter topic where its own dead letters may go, sorted. Only such topics can be part of a cycle.
type deadLetterGraph map[string][]string

// deadLetterGraph returns where the rules send the dead letters of each dead-letter topic, without
// steps from a topic to itself.
func (r Rules) deadLetterGraph() deadLetterGraph {
	all, v := deadLetterGraph{}, newResolver(r)
	byPatterns := map[string][]string{} // topics that match the same patterns have the same targets
	for _, t := range v.deadLetterTopics {
		var patterns strings.Builder
		for _, g := range v.groupsOf(t) {
			patterns.WriteString(g.topics + " ")
		}
		targets, known := byPatterns[patterns.String()]
		if !known {
			targets = v.targetsOf(t)
			byPatterns[patterns.String()] = targets
		}
		all[t.name] = slices.DeleteFunc(slices.Clone(targets), func(to string) bool { return to == t.name })
	}
	return all
}

// targetsOf returns the dead-letter topics to which any channel of a topic may send, sorted. dead-letter-topic and
// max-attempts work only together but can come from different rules, so it also checks where their stars overlap.
func (v *resolver) targetsOf(t *resolvedTopic) (all []string) {
	check := func(channel string) {
		if v.limitsAttempts(t, channel) {
			all = append(all, v.deadLetterTopicOf(t, channel))
		}
	}
	var sending, counting []string
	for _, g := range v.groupsOf(t) {
		for channel := range g.named {
			check(channel)
		}
		for _, rule := range g.general {
			if rule.letters != "" {
				sending = append(sending, cmp.Or(rule.channels, "*"))
			}
			if rule.setsAttempts {
				counting = append(counting, cmp.Or(rule.channels, "*"))
			}
		}
	}
	for _, a := range sending {
		for _, b := range counting {
			if channel, overlaps := commonName(a, b); overlaps {
				check(channel)
			}
		}
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(to string) bool { return to == "" })
}

// onlyCycles removes the steps that are part of no cycle, and returns w. Those that stay lie within a
// strongly connected component, which it finds by Tarjan's algorithm.
func (w deadLetterGraph) onlyCycles() deadLetterGraph {
	var stack []string
	position, component := map[string]int{}, map[string]string{}
	var visit func(topic string) (lowest int)
	visit = func(topic string) (lowest int) {
		if at, visited := position[topic]; visited {
			return at
		}
		at := len(stack)
		position[topic], lowest, stack = at, at, append(stack, topic)
		for _, next := range w[topic] {
			lowest = min(lowest, visit(next))
		}
		if lowest == at { // nothing above it on the stack leads further down
			for _, member := range stack[at:] {
				position[member], component[member] = math.MaxInt, topic
			}
			stack = stack[:at]
		}
		return lowest
	}
	for from := range w {
		visit(from)
		w[from] = slices.DeleteFunc(w[from], func(to string) bool { return component[to] != component[from] })
	}
	return w
}

// cycle returns the shortest cycle of dead-letter topics that begins with the step from one topic to another, or nil.
func (w deadLetterGraph) cycle(from, to string) []string {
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
