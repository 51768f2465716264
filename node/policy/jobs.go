package policy

import (
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
)

// This file says what other settings do to replace, unique and schedule, so that commands and pages can warn of it.

// JobField returns the field that holds the id by which a job is found and cancelled: that of replace or of unique. It
// is zero without either.
func (l Limits) JobField() field.Field {
	if l.Unique.IsZero() {
		return l.Replace
	}
	return l.Unique
}

// jobSetting returns the name of the setting that JobField comes from.
func (l Limits) jobSetting() string {
	if l.Unique.IsZero() {
		return ReplaceSetting
	}
	return UniqueSetting
}

// setsJobField reports whether a rule sets replace or unique, if only to off.
func (r Rule) setsJobField() bool {
	return r.Policy[ReplaceSetting] != "" || r.Policy[UniqueSetting] != ""
}

// Clash describes settings that work against replace, unique or schedule.
type Clash struct {
	// Topics is the name or pattern of the affected topics.
	Topics string

	Text string

	// Disables is set if that setting has no effect at all. Otherwise it fails only for some
	// publishes or ticks.
	Disables bool
}

// Clashes returns each way in which the rules keep replace, unique or schedule from working. It leaves out the topics that a
// more general pattern with the same clash covers.
func (r Rules) Clashes() (all []Clash) {
	x := NewIndex(r)
	for _, topics := range x.jobPatterns() {
		l := x.RulesOf(topics).withoutInherited(topics, "").asWritten()
		found := []Clash{{topics, l.jobIDsAreOff(), true}, {topics, l.ticksFail(), true}, {topics, l.skipsReschedules(), false}}
		for _, text := range l.hiddenTicks() {
			found = append(found, Clash{topics, text, false})
		}
		for _, c := range found {
			covers := func(earlier Clash) bool { return earlier.Text == c.Text && Matches(earlier.Topics, topics) }
			if c.Text != "" && !slices.ContainsFunc(all, covers) {
				all = append(all, c)
			}
		}
	}
	return all
}

// jobPatterns returns a pattern for each group of topics for which a rule sets replace, unique or schedule.
func (x *Index) jobPatterns() (all []string) {
	for _, rule := range x.Rules() {
		if !rule.mayConflict() {
			continue
		}
		for _, name := range x.RulesOf(rule.Pattern).reachOf(rule.Pattern) {
			topics, _ := SplitPattern(name)
			all = append(all, topics)
		}
	}
	slices.SortFunc(all, comparePatterns)
	return slices.Compact(all)
}

// Disagreements returns the patterns of the topics that get another replace or unique, and another schedule, from other rules.
func (r Rules) Disagreements(other Rules) (onReplace, onSchedule []string) {
	ours, theirs := newResolver(r), newResolver(other)
	for _, topics := range NewIndex(slices.Concat(r, other)).jobPatterns() {
		here, there := ours.forTopic(topics), theirs.forTopic(topics)
		if here.Replace != there.Replace || here.Unique != there.Unique {
			onReplace = append(onReplace, topics)
		}
		if here.Schedule != there.Schedule {
			onSchedule = append(onSchedule, topics)
		}
	}
	return onReplace, onSchedule
}

func (l Limits) jobIDsAreOff() string {
	if why := l.uniqueConflict(); why != "" {
		return "jobs are not unique, and cannot be found or cancelled: " + why
	}
	if why := l.replaceConflict(); why != "" {
		return "jobs cannot be rescheduled or cancelled: " + why
	}
	return ""
}

// ticksFail returns why the ticks of some entry of a schedule cannot be published, or "". A tick needs no id for dedupe, replace or unique.
func (l Limits) ticksFail() string {
	onlyKey := Limits{Schedule: l.Schedule, Key: l.Key, RequireFields: l.RequireFields, homeText: l.homeText}
	switch why := onlyKey.scheduleConflict(); {
	case why == "":
		return ""
	case l.homeText != NoHome && len(l.runningEntries()) > 1:
		return "not all ticks come: " + why
	default:
		return "no ticks come: " + why
	}
}

// skipsReschedules returns a warning if dedupe takes reschedules for duplicates, or "". That is accepted, because the
// bodies may carry a version.
func (l Limits) skipsReschedules() string {
	switch {
	case l.Replace.IsZero() || l.Dedupe.IsZero() || l.jobConflict() != "":
	case l.Replace.Encloses(l.Dedupe):
		return fmt.Sprintf("dedupe=%v skips each reschedule within its window, because it is a part of replace=%v", l.Dedupe, l.Replace)
	case l.Dedupe.Encloses(l.Replace) && !l.Dedupe.Includes(l.Replace): // /id,/version is meant for this
		return fmt.Sprintf("dedupe=%v skips a reschedule that changes only the delay, and a cancelled job that is set again, "+
			"within its window; give each publish a version, or set dedupe=off", l.Dedupe)
	}
	return ""
}

// HasJobsIn reports whether a dead-letter topic gets letters from a topic with replace or unique.
func (r Rules) HasJobsIn(deadLetterTopic string) bool {
	if !slices.ContainsFunc(r, Rule.setsJobField) {
		return false
	}
	v := newResolver(r)
	for _, rule := range r {
		if maySend := rule.Policy[DeadLetter] == deadLetterTopic || (deadLetterTopic == DefaultDeadLetters && rule.setsJobField()); !maySend {
			continue
		}
		for _, name := range r.reachOf(rule.Pattern) {
			if l := v.withoutInherited(SplitPattern(name)).limits(); l.DeadLetter == deadLetterTopic && !l.JobField().IsZero() {
				return true
			}
		}
	}
	return false
}
