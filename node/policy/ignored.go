package policy

import (
	"maps"
	"slices"
)

// Ignored returns the names of the settings that have no effect in this release, because only a later one knows them
// or their values.
func Ignored(r Rule) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Policy)), r.follows)
}

// IgnoredAt is like Ignored for the earlier release that speaks a protocol.
func IgnoredAt(r Rule, protocol int) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Policy)), func(name string) bool {
		s, _ := findSetting(name)
		return r.follows(name) && s.Protocol() <= protocol
	})
}

// follows reports whether this release knows a setting of the rule, and its value.
func (r Rule) follows(name string) bool { return checkSetting(r.Pattern, name, r.Policy[name]) == nil }
