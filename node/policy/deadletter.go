package policy

import (
	"fmt"
	"slices"
)

// Dead letters wait until somebody has looked at them. A pattern such as orders* matches orders_dead only by accident, so its limits drop
// nothing there.

// droppingLimits returns the limits that drop messages, each with the settings that it consists of.
func (f inForce) droppingLimits() (all [][]Effective) {
	l, none := f.asWritten(), Limits{}
	if l.replacesOtherThan(none) {
		all = append(all, []Effective{f[ReplaceSetting]})
	}
	if l.skipsOtherThan(none) {
		all = append(all, []Effective{f[UniqueSetting]})
	}
	if l.ExpiresSoonerThan(none) {
		all = append(all, []Effective{f[MessageTTL]})
	}
	if l.FiltersOtherThan(none) {
		all = append(all, []Effective{f[filter]})
	}
	if l.WithoutDefault().GivesUpSoonerThan(none) { // by default it would move the letters away from their program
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

// channelLimits lists the settings of droppingLimits that a channel can have, other than max-attempts.
var channelLimits = []string{MessageTTL, filter, ChannelIdleDelete}

// sendsToItself reports whether some rule names t for the dead letters of its own channel, which turns max-attempts off.
func (t *resolvedTopic) sendsToItself(channel string) bool {
	return slices.ContainsFunc(t.senders, func(rule *groupedRule) bool {
		return (rule.channels == channel || rule.channels == "" || hasStar(rule.channels)) && Applies(rule.Pattern, t.name, channel)
	})
}

// mayGiveUp reports whether the rules give a channel max-attempts and no dead-letter topic.
func (v *resolver) mayGiveUp(topic, channel string) bool {
	t := v.topic(topic)
	return v.deadLetterTopicOf(t, channel) == "" && v.limitsAttempts(t, channel)
}

// limitsAttempts reports whether the rules give a channel a max-attempts above 0.
func (v *resolver) limitsAttempts(t *resolvedTopic, channel string) bool {
	rule := v.winner(t, channel, func(rule *groupedRule) bool { return rule.setsAttempts })
	return rule != nil && rule.attempts > 0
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
	v := newResolver(r)
	for _, topic := range r.DeadLetterTopics() {
		if c.Set[DeadLetter] != topic && !Concerns(c.Pattern, topic) {
			continue
		}
		own := v.rulesOf(topic, channels)
		for _, limit := range own.matching(topic, channels).droppingLimits() {
			switch e := limit[0]; {
			case c.Set[DeadLetter] != topic && !slices.ContainsFunc(limit, isChanged): // the change does not concern it
			case e.Setting == ReplaceSetting, e.Setting == UniqueSetting: // neither applies to dead letters, wherever it is set
			case own.isForSources(topic, limit):
				all = append(all, fmt.Sprintf("%s of %s drops no dead letters; to limit those, set it for %s", e.Setting, e.Pattern, topic))
			case e.Setting == maxAttempts && own.matching(topic, channels)[DeadLetter].Value != "": // they become letters again
			default:
				all = append(all, fmt.Sprintf("%s of %s drops dead letters in %s", e.Setting, e.Pattern, topic))
			}
		}
	}
	return all
}

// DeadLetterTopics returns DefaultDeadLetters and the topics that any rule names for dead letters, sorted.
func (r Rules) DeadLetterTopics() []string {
	all := []string{DefaultDeadLetters}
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
	// The most specific rules come first. Their channels are taken, so a later rule cannot give those another topic.
	var parsed Limits
	var starred []string
	taken, byDefault := map[string]bool{}, DefaultsOf(topic)[DeadLetter]
	add := func(channels, to string) {
		if to == topic {
			to = byDefault
		}
		hasChannels := func(other string) bool { return channels != "" && Matches(other, channels) }
		if to != "" && !taken[channels] && !slices.ContainsFunc(starred, hasChannels) {
			all = append(all, to)
		}
		if taken[channels] = true; hasStar(channels) {
			starred = append(starred, channels)
		}
	}
	for _, rule := range slices.Backward(r) {
		if to, sets := rule.Policy[DeadLetter]; sets && Concerns(rule.Pattern, topic) && parsed.set(DeadLetter, to) == nil {
			_, channels := SplitPattern(rule.Pattern)
			add(channels, to)
		}
	}
	add("", byDefault)
	slices.Sort(all)
	return slices.Compact(all)
}

// deadLetterTopicOf returns the dead-letter topic that the rules name for a queue, or "". That may be
// the topic itself, in which case it has none.
func (v *resolver) deadLetterTopicOf(t *resolvedTopic, channel string) string {
	if rule := v.winner(t, channel, func(rule *groupedRule) bool { return rule.setsLetters }); rule != nil {
		return rule.letters
	}
	return ""
}
