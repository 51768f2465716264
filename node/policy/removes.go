package policy

import (
	"maps"
	"slices"
)

// harmless lists the settings that remove no message, whatever their value and whatever other policies set.
var harmless = []string{
	"durability", "replicas", "key", "key-in-flight", "home", "require-fields", "relay", "auto-create", "max-topics",
	"retry-delay", "max-rate", "max-in-flight", "max-defer", "requeue-on-disconnect", "new-channel-from",
	keyWeight, KeyRate, AlertDepth, AlertBehind,
}

// Removing returns the names of the settings that can remove messages, alone or with those of other policies. That
// includes all that this release does not know.
func (p Policy) Removing() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p)), func(name string) bool { return slices.Contains(harmless, name) })
}
