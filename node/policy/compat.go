package policy

import (
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/field"
)

// ChannelPatterns is the ability to read a pattern TOPIC:CHANNEL. The other abilities are the names of settings.
const ChannelPatterns = "channel-patterns"

// SeveralFields is the ability to read a key or an id of several fields.
const SeveralFields = "several-fields"

// Abilities returns the policy features that the API lists by name, for clients of earlier releases. The list never
// grows: a new setting requires a protocol version instead.
func Abilities() []string {
	return []string{
		ChannelPatterns, SeveralFields, retryDelay, MaxRate, MaxInFlight, filter, MaxBytes, Key, keyInFlight,
		Dedupe, dedupeWindow, dedupeMaxIDs, RequireFields, HomeSetting, MaxTopics, Restoring,
	}
}

// Needs returns the abilities that a node must have to follow a policy.
//
// Deprecated: every member has all of them.
func Needs(pattern string, p Policy) (all []string) {
	for _, ability := range Abilities() {
		if _, sets := p[ability]; sets || (ability == ChannelPatterns && isChannelPattern(pattern) && len(p) > 0) {
			all = append(all, ability)
		}
	}
	key, _ := field.Parse(p[Key])
	id, _ := field.Parse(p[Dedupe])
	if key.Several() || id.Several() {
		all = append(all, SeveralFields)
	}
	return all
}

// Throttle reports whether any rule sets max-rate or max-in-flight.
//
// Deprecated: use Limits.Throttles, which answers for one channel.
func (r Rules) Throttle() bool {
	return slices.ContainsFunc(r, func(one Rule) bool { return one.Policy[MaxRate] != "" || one.Policy[MaxInFlight] != "" })
}

// AwaitsSaferHome reports whether the present home is less safe than the policy asks.
//
// Deprecated: nothing waits for a safer home; the present one serves the topic until its handover.
func (l Limits) AwaitsSaferHome() bool { return l.HomeSafety != 0 && l.HomeSafety < l.Safety() }

// IgnoredAt is like Ignored for the earlier release that speaks a protocol.
//
// Deprecated: every member reports the settings that it ignores.
func IgnoredAt(r Rule, protocol int) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Policy)), func(name string) bool {
		if protocol < 7 && (name == ReplaceSetting || name == ScheduleSetting) {
			return false
		}
		return r.isSupported(name) && CheckProtocol(Policy{name: r.Policy[name]}, protocol) == nil
	})
}

// CheckLists returns an error if a change brings a list that looks mistyped, except during a restore.
//
// Deprecated: nodes accept such a list; use ListWarnings.
func (r Rules) CheckLists(c Change) error {
	if mistakes := r.ListWarnings(c); len(mistakes) > 0 && len(r.Restoring()) == 0 {
		return fmt.Errorf("%w: %s: %s", ErrInvalid, c.Pattern, mistakes[0])
	}
	return nil
}

// CheckTicks returns nil.
//
// Deprecated: every member applies replace to ticks.
func (r Rules) CheckTicks(_ Change, _ int) error { return nil }
