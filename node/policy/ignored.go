package policy

import (
	"fmt"
	"maps"
	"slices"
)

// Ignored returns the names of the settings that have no effect in this release, because only a later one knows them
// or their values.
func Ignored(r Rule) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Policy)), r.isSupported)
}

// CheckProtocol returns an error if p has a setting that a node with this version of the protocol would ignore.
func CheckProtocol(p Policy, protocol int) error {
	for _, s := range settings {
		if p[s.Name] != "" && protocol < s.Protocol() {
			return fmt.Errorf("%w: some nodes would ignore %s: first upgrade all nodes, also those that are down", ErrInvalid, s.Name)
		}
	}
	return nil
}

// isSupported reports whether this release knows a setting of the rule, and its value.
func (r Rule) isSupported(name string) bool {
	return checkSetting(r.Pattern, name, r.Policy[name]) == nil
}
