package policy

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// The mesh changes one pattern at a time, and nodes enforce each state at once. So several changes need an order: a short message-ttl for
// orders* must not come before its exception for orders.eu, and replicas must not leave one pattern before another has them.

// Try returns the rules after a change, or why the mesh would refuse it. It gets only the rules
// around the change.
type Try func(Rules, Change) (Rules, error)

// StepError says for which pattern Steps has found no way.
type StepError struct {
	Pattern string
	Err     error
}

func (e *StepError) Error() string { return e.Err.Error() }
func (e *StepError) Unwrap() error { return e.Err }

var errNoSafeOrder = errors.New("could lose messages or a promise between two of these changes, in any order that was tried: apply them in two parts")

// Steps orders the changes that turn r into goal, and returns the resulting rules. Each step takes effect at once, so
// none may leave a queue worse off than both before and after. Its error is a *StepError.
func (r Rules) Steps(goal Rules, try Try) ([]Change, Rules, error) {
	w := &walk{
		start: newResolver(r), goal: newResolver(goal), both: NewIndex(slices.Concat(r, goal)),
		now: NewIndex(r), try: try, seen: map[string]bool{},
	}
	for {
		open := w.now.Rules().ChangesTo(goal)
		if len(open) == 0 {
			return w.steps, w.now.Rules(), nil
		}
		slices.Reverse(open) // the most specific patterns first
		if err := w.advance(open); err != nil {
			return nil, nil, err
		}
	}
}

// walk is the search of Steps.
type walk struct {
	// start and goal resolve the rules before the first step and after the last.
	start, goal *resolver

	// both holds the rules of start and goal together, to find all queues that a step may affect.
	both *Index

	try Try

	// now holds the rules after the steps that have been chosen so far.
	now *Index

	steps []Change

	// seen holds each pattern together with each policy that a step has given it. No step may repeat
	// one, so the search ends.
	seen map[string]bool
}

// advance applies each pending policy change that harms no topic in the present state. If there is none, it applies a
// harmless part of one, or fails.
func (w *walk) advance(pending []Change) error {
	before := len(w.steps)
	var stuck error
	for _, c := range pending {
		err := w.take(c)
		if err != nil && (stuck == nil || errors.Is(stuck, errNoSafeOrder)) { // prefer to report why the mesh refuses
			stuck = &StepError{c.Pattern, err}
		}
	}
	if len(w.steps) > before {
		return nil
	}
	for _, c := range pending {
		for _, part := range c.parts() {
			if err := w.take(part); err == nil {
				return nil
			}
		}
	}
	return stuck
}

// parts splits a change that is unsafe as a whole into candidates to try: all that it sets, then each setting alone.
func (c Change) parts() (all []Change) {
	if len(c.Set) > 1 {
		all = append(all, Change{Verb: Merge, Pattern: c.Pattern, Set: c.Set})
	}
	for _, name := range slices.Sorted(maps.Keys(c.Set)) {
		all = append(all, Change{Verb: Merge, Pattern: c.Pattern, Set: Policy{name: c.Set[name]}})
	}
	for _, name := range c.Unset {
		all = append(all, Change{Verb: Merge, Pattern: c.Pattern, Unset: []string{name}})
	}
	return all
}

// take appends a policy change to the planned steps. It fails if the mesh would refuse the change, if the search has
// been there before, or if some queue would meanwhile be worse off than both at the start and at the goal.
func (w *walk) take(c Change) error {
	tried, err := w.try(w.now.Around(c.Pattern, c.Set), c)
	if err != nil {
		return err
	}
	next := w.now.WithAll(map[string]Policy{c.Pattern: tried.Of(c.Pattern)})
	state := c.Pattern + " " + next.Of(c.Pattern).Encode()
	if w.seen[state] { // that happens with home=auto, which the mesh does not keep while another pattern asks for a home
		return fmt.Errorf("%s %w", c.Pattern, errNoSafeOrder)
	}
	concerned := w.both.Concerned(c.Pattern)
	before, between := newResolver(w.now.deciding(concerned)), newResolver(next.deciding(concerned))
	for _, name := range w.both.deciding(concerned).touchedBy(c.Pattern, before, between) {
		if between.agreesWith(w.goal, name) || between.agreesWith(w.start, name) {
			continue
		}
		if between.hasStrayValue(w.start, w.goal, name) || between.forPattern(name).worseThanBoth(w.start.forPattern(name), w.goal.forPattern(name)) {
			return fmt.Errorf("%s %w", name, errNoSafeOrder)
		}
	}
	w.seen[state] = true
	w.now, w.steps = next, append(w.steps, c)
	return nil
}

// agreesWith reports whether a topic or channel has the same rules under both, and inherits the same. It parses no setting.
func (v *resolver) agreesWith(other *resolver, name string) bool {
	topic, channel := SplitPattern(name)
	isSame := func(a, b Rule) bool { return a.Pattern == b.Pattern && maps.Equal(a.Policy, b.Policy) }
	return slices.EqualFunc(v.rulesOf(topic, channel), other.rulesOf(topic, channel), isSame) &&
		maps.Equal(v.inheritedBy(topic), other.inheritedBy(topic))
}

// hasStrayValue reports whether v gives a topic or channel a setting that it has neither at the start nor in the goal.
// The home is exempt, because the mesh may choose it by itself.
func (v *resolver) hasStrayValue(start, goal *resolver, name string) bool {
	topic, channel := SplitPattern(name)
	first, between, last := start.matching(topic, channel), v.matching(topic, channel), goal.matching(topic, channel)
	return slices.ContainsFunc(settings, func(s Setting) bool {
		value := between[s.Name].Value
		return s.Name != HomeSetting && value != first[s.Name].Value && value != last[s.Name].Value
	})
}

// worseThanBoth reports whether l, a state between a and b, does a harm that neither of them does. An example is a new
// max-attempts that comes before its dead-letter topic.
func (l Limits) worseThanBoth(a, b Limits) bool {
	return slices.ContainsFunc(harms, func(harm func(l, o Limits) bool) bool { return harm(l, a) && harm(l, b) })
}

// harms lists the ways in which l can be worse than o.
var harms = []func(l, o Limits) bool{
	Limits.ExpiresSoonerThan, Limits.TrimsMoreThan, Limits.GivesUpSoonerThan, Limits.FiltersOtherThan, Limits.DeletesSoonerThan,
	Limits.replacesOtherThan, Limits.skipsOtherThan,
	func(l, o Limits) bool { return l.WithoutDefault().GivesUpSoonerThan(o.WithoutDefault()) }, // letters would miss their topic
	func(l, o Limits) bool { return l.Safety() < o.Safety() },
	func(l, o Limits) bool { return o.Retains() && (!l.Retains() || isTighter(l.Retain, o.Retain)) },
	func(l, o Limits) bool { return o.Homed() && !l.Homed() },
	func(l, o Limits) bool { return endOfOrder(o, l) != "" },
	func(l, o Limits) bool { return endOfDedupe(o, l) != "" },
	func(l, o Limits) bool { return endOfReplace(o, l) != "" },
	func(l, o Limits) bool { return endOfUnique(o, l) != "" },
}

// touchedBy returns the names on which to test a change of a pattern's policy: one for each combination of rules that
// overlaps the pattern, or a dead-letter topic that it leads to. before and after have the rules around the change.
func (r Rules) touchedBy(pattern string, before, after *resolver) []string {
	overlapping, letters := r.overlapping(pattern)
	all, v := overlapsOf(pattern, overlapping), newResolver(r)
	changedLimits := slices.DeleteFunc(slices.Clone(channelLimits), func(name string) bool {
		return !slices.ContainsFunc(r, func(rule Rule) bool { return rule.Pattern == pattern && rule.sets(name) })
	})
	for _, t := range v.reachedFrom(letters) {
		if !maps.Equal(before.inheritedBy(t.name), after.inheritedBy(t.name)) { // that is the same for all its channels
			all = append(all, t.name)
		}
		isOwn := slices.ContainsFunc(t.senders, func(rule *groupedRule) bool { return rule.Pattern == pattern })
		switch part, overlaps := commonPattern(t.name, pattern); {
		case isOwn: // the change decides which limits spare its letters, in any channel
			all = append(all, overlapsOf(t.name, v.patternsToTest(t, channelLimits, after))...)
		case !overlaps:
		case onlyChannel(part) == "":
			all = append(all, overlapsOf(part, v.patternsToTest(t, changedLimits, after))...)
		case len(changedLimits) > 0 || t.sendsToItself(onlyChannel(part)) || after.mayGiveUp(t.name, onlyChannel(part)):
			all = append(all, part)
		}
	}
	return all
}

// topicsTouchedBy is like touchedBy, for settings that are the same for all channels.
func (r Rules) topicsTouchedBy(pattern string) []string {
	overlapping, letters := r.overlapping(pattern)
	for i := range overlapping {
		overlapping[i], _ = SplitPattern(overlapping[i])
	}
	topics, _ := SplitPattern(pattern)
	all := overlapsOf(topics, overlapping)
	for _, t := range newResolver(r).reachedFrom(letters) {
		all = append(all, t.name)
	}
	return all
}

// overlapping returns the patterns and the dead-letter topics of the rules that apply to some queue of a pattern.
func (r Rules) overlapping(pattern string) (patterns, letters []string) {
	for _, rule := range r {
		if _, overlaps := commonPattern(pattern, rule.Pattern); overlaps {
			patterns, letters = append(patterns, rule.Pattern), append(letters, rule.Policy[DeadLetter])
		}
	}
	return patterns, letters
}

// reachedFrom returns some topics, and all that their dead letters may reach, each once. It skips empty names.
func (v *resolver) reachedFrom(topics []string) (all []*resolvedTopic) {
	isReached, isFollowed := map[string]bool{"": true}, map[*ruleGroup]bool{}
	for ; len(topics) > 0; topics = topics[1:] {
		if isReached[topics[0]] {
			continue
		}
		t := v.topic(topics[0])
		isReached[t.name], all = true, append(all, t)
		for _, g := range v.groupsOf(t) {
			if !isFollowed[g] {
				isFollowed[g] = true
				for _, rule := range g.senders {
					topics = append(topics, rule.letters)
				}
			}
		}
	}
	return all
}

// patternsToTest returns the patterns of the rules that concern a dead-letter topic. Hundreds of rules such as *:NAME may
// concern each of hundreds of topics. So it leaves out a rule for a single channel, unless that sets one of limits, or
// max-attempts may work differently in that channel than in those of other topics.
func (v *resolver) patternsToTest(t *resolvedTopic, limits []string, after *resolver) (all []string) {
	for _, g := range v.groupsOf(t) {
		for _, rule := range g.all {
			channel := onlyChannel(rule.Pattern)
			if channel == "" || slices.ContainsFunc(limits, rule.sets) || t.sendsToItself(channel) || after.mayGiveUp(t.name, channel) {
				all = append(all, rule.Pattern)
			}
		}
	}
	return all
}

// sets reports whether a rule has a setting, even with an empty value.
func (r Rule) sets(name string) bool {
	_, has := r.Policy[name]
	return has
}

// maxOverlaps bounds the names that are divided further, because patterns such as *a* and *b* overlap in every combination.
const maxOverlaps = 256

// overlapsOf returns a pattern and its overlap with each combination of the others: a* and *b give a* and a*b.
func overlapsOf(pattern string, others []string) []string {
	all, known := []string{pattern}, map[string]bool{pattern: true}
	onlyChannels := []string{onlyChannel(pattern)} // it runs parallel to all; comparing these is much quicker than commonPattern
	for _, other := range slices.Compact(slices.Sorted(slices.Values(others))) {
		channel := onlyChannel(other)
		for i, part := range all[:min(len(all), maxOverlaps)] {
			if channel != "" && onlyChannels[i] != "" && channel != onlyChannels[i] {
				continue
			}
			if name, overlaps := commonPattern(part, other); overlaps && !known[name] {
				known[name] = true
				all, onlyChannels = append(all, name), append(onlyChannels, onlyChannel(name))
			}
		}
	}
	return all
}

// onlyChannel returns the channel that a pattern names, or "" if it applies to several.
func onlyChannel(pattern string) string {
	if _, channel := SplitPattern(pattern); !hasStar(channel) {
		return channel
	}
	return ""
}
