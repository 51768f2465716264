package policy

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Programs rely on what a policy promises: that messages are safe, in order, stored once and not dropped. So none of that ends because a
// user has left a setting out, and a change that ends it by name says so first.

// Apply returns the policy of a pattern after a change. Beyond Change.Apply it keeps each omitted setting without which messages would be
// dropped, such as a dead-letter topic, or an exception from a more general policy.
func (r Rules) Apply(c Change) Policy {
	before := r.Of(c.Pattern)
	after := c.Apply(before)
	omitted := c.omitted(before, after)
	maps.Copy(after, omitted)       // put all back, and then remove those that protect no messages
	for removed := true; removed; { // repeat, as removing one setting may make another needless
		removed = false
		for _, name := range slices.Sorted(maps.Keys(omitted)) {
			without := maps.Clone(after)
			delete(without, name)
			if !r.With(c.Pattern, without).dropMoreThan(r.With(c.Pattern, after), c.Pattern) {
				after, removed = without, true
				delete(omitted, name)
			}
		}
	}
	return after
}

// omitted returns the settings that a change has removed without naming them.
func (c Change) omitted(before, after Policy) Policy {
	gone := Policy{}
	for name, value := range before {
		if _, stays := after[name]; c.Verb == Replace && !stays && !slices.Contains(c.Unset, name) {
			gone[name] = value
		}
	}
	return gone
}

// dropMoreThan reports whether r drops messages that other keeps. The two differ only in the policy for pattern. The default
// dead-letter topic does not count as keeping them, because a program may rely on the one that other names.
func (r Rules) dropMoreThan(other Rules, pattern string) bool {
	reached := other.reachOf(pattern)
	if deadLetterTopic := other.Of(pattern)[DeadLetter]; deadLetterTopic != "" { // its limits depend on this policy too
		reached = append(reached, other.reachOf(deadLetterTopic)...)
	}
	ours, theirs := newResolver(r), newResolver(other)
	limitsOf := func(v *resolver, name string) Limits {
		return v.withoutInherited(SplitPattern(name)).limits().WithoutDefault()
	}
	return slices.ContainsFunc(reached, func(name string) bool { return limitsOf(ours, name).dropsMoreThan(limitsOf(theirs, name)) })
}

// reachOf returns patterns for the groups of queues that a pattern's policy affects: the pattern itself, and its
// overlap with each rule, where other settings may be in force.
func (r Rules) reachOf(pattern string) []string {
	all := []string{pattern}
	for _, other := range r {
		if name, overlaps := commonPattern(pattern, other.Pattern); overlaps && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// Ends returns warnings about what a change takes away: settings that it omits, and guarantees such as order or dedupe.
func (r Rules) Ends(c Change) (all []string) {
	own := r.Apply(c)
	if gone := c.omitted(r.Of(c.Pattern), own); len(gone) > 0 {
		all = append(all, fmt.Sprintf("%s: set also removes %v; nsqmesh policy change leaves the other settings", c.Pattern, gone))
	}
	return append(all, r.EndsUnder(r.With(c.Pattern, own), c.Pattern)...)
}

// EndsUnder returns a warning for each guarantee, such as order or dedupe, that a pattern's queues have under r and
// lose under after.
func (r Rules) EndsUnder(after Rules, pattern string) (all []string) {
	said := map[string]bool{"": true}
	present, future := newResolver(r), newResolver(after)
	for _, name := range r.reachOf(pattern) {
		now, next := present.forPattern(name), future.forPattern(name)
		for _, endOf := range guaranteeChecks {
			if end := endOf(now, next); !said[end] {
				said[end] = true
				all = append(all, name+": "+end)
			}
		}
	}
	return all
}

// guaranteeChecks has a function for each guarantee. It returns a warning if a change from now to
// next ends that guarantee, and otherwise "".
var guaranteeChecks = []func(now, next Limits) string{
	endOfOrder, endOfDedupe, endOfReplace, endOfUnique, endOfReschedules, endOfLongDelays, endOfSchedule, endOfRestore,
}

// endOfOrder returns a warning if a policy change ends the order by key, or the limit in flight for each key, or "".
func endOfOrder(now, next Limits) string {
	switch {
	case now.Key.IsZero():
	case now.KeyInFlight > 1 && next.Key != now.Key:
		return fmt.Sprintf("the limit for each key %v ends", now.Key)
	case now.KeyInFlight > 1: // there was no order
	case next.Key != now.Key || next.KeyInFlight > 1:
		return fmt.Sprintf("the order by key %v ends", now.Key)
	}
	return ""
}

// endOfDedupe returns a warning if a policy change ends or weakens de-duplication, or "".
func endOfDedupe(now, next Limits) string {
	switch {
	case now.Dedupe.IsZero():
	case next.Dedupe != now.Dedupe:
		return fmt.Sprintf("dedupe by %v ends, so a repeated publish may be stored twice", now.Dedupe)
	case next.DedupeWindow < now.DedupeWindow:
		return "dedupe forgets the ids that are older than " + typed.FormatDuration(next.DedupeWindow)
	case next.MaxIDs() < now.MaxIDs():
		return fmt.Sprintf("dedupe forgets all but the last %d ids", next.MaxIDs())
	}
	return ""
}

// endOfReplace returns a warning if a policy change ends replace by a field, or "".
func endOfReplace(now, next Limits) string {
	switch {
	case !now.replacesOtherThan(next):
		return ""
	case next.Unique == now.Replace:
		return fmt.Sprintf("replace by %v ends, so jobs can no longer be rescheduled, and unique leaves out their newer versions", now.Replace)
	}
	return fmt.Sprintf("replace by %v ends, so jobs can no longer be rescheduled or cancelled by that id; the stored ones stay due", now.Replace)
}

// endOfUnique returns a warning if a policy change ends unique by a field, or "".
func endOfUnique(now, next Limits) string {
	switch {
	case !now.skipsOtherThan(next):
		return ""
	case next.Replace == now.Unique:
		return fmt.Sprintf("unique by %v ends, so a publish replaces the waiting job with its id, and may run beside a running one", now.Unique)
	}
	return fmt.Sprintf("unique by %v ends, so jobs with the same id are all stored, and can no longer be cancelled by it", now.Unique)
}

// endOfReschedules returns a warning if a policy change makes dedupe skip reschedules, or "".
func endOfReschedules(now, next Limits) string {
	if warning := next.skipsReschedules(); warning != now.skipsReschedules() {
		return warning
	}
	return ""
}

// defaultReqTimeout is the longest delay on a memory topic, unless a node has another --max-req-timeout.
const defaultReqTimeout = time.Hour

// endOfLongDelays returns a warning if max-defer loses its effect because a topic is no longer durable, or "". That is
// easy to miss if only replace, unique or schedule has made it durable.
func endOfLongDelays(now, next Limits) string {
	if now.Durable() && !next.Durable() && next.MaxDefer > defaultReqTimeout {
		return fmt.Sprintf("a memory topic refuses delays beyond --max-req-timeout, despite max-defer=%s; durability=fsync keeps them possible",
			typed.FormatDuration(next.MaxDefer))
	}
	return ""
}

// endOfRestore returns a warning if a policy change opens a topic that is still being restored, or "".
func endOfRestore(now, next Limits) string {
	if now.Restoring && !next.Restoring {
		return "the restore ends, and clients get the messages that it has stored so far"
	}
	return ""
}
