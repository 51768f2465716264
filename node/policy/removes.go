package policy

import (
	"maps"
	"slices"
)

// isHarmless reports whether a setting is known to remove no message.
func isHarmless(name string) bool {
	return slices.ContainsFunc(settings, func(s Setting) bool { return s.Name == name && s.marks&harmless != 0 })
}

// Removing returns the names of the settings that can remove messages, alone or with those of other policies. That
// includes all that this release does not know.
func (p Policy) Removing() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p)), isHarmless)
}

// Keeping returns those of Removing that keep messages or their ids too, so that unsetting them can lose some.
func Keeping(p Policy) []string {
	keeping := []string{retain, retainBytes, Dedupe, dedupeWindow, dedupeMaxIDs, DeadLetter}
	return slices.DeleteFunc(keeping, func(name string) bool { return p[name] == "" })
}

// RemovesOnlyHistory reports whether the rules can at most shorten the retention that other policies ask for.
func (r Rules) RemovesOnlyHistory() bool {
	removesMore := func(name string) bool { return name != retain && name != retainBytes }
	return !slices.ContainsFunc(r, func(one Rule) bool { return slices.ContainsFunc(one.Policy.Removing(), removesMore) })
}
