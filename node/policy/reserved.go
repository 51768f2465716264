package policy

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// The tasks of the packages for Python and Node.js need ids in two kinds of topics, and only an admin may set a policy.
// So those topics have reserved names, which give them their settings as defaults.

const (
	// resultsSuffix begins with a hyphen, which keeps an application's results out of its pattern PREFIX.*.
	resultsSuffix = "-nsqmesh-results"
	uniqueQueue   = "nsqmesh-unique"

	// ResultTTL is the message-ttl of results, unless a policy names another.
	ResultTTL = 7 * 24 * time.Hour
)

// IsResults reports whether a topic has the name that is reserved for the results of tasks.
func IsResults(topic string) bool { return strings.HasSuffix(topic, resultsSuffix) }

func isUniqueQueue(topic string) bool {
	return topic == uniqueQueue || strings.HasSuffix(topic, "."+uniqueQueue)
}

// IsReserved reports whether a topic has ids by its name alone.
func IsReserved(topic string) bool { return IsResults(topic) || isUniqueQueue(topic) }

// reservedPattern returns the pattern under which users see the defaults of a reserved topic.
func reservedPattern(topic string) string {
	switch {
	case IsResults(topic):
		return "*" + resultsSuffix
	case topic == uniqueQueue:
		return topic
	}
	return "*." + uniqueQueue
}

// BuiltIn returns the settings that reserved topics have beyond those of all others, as rules that users can be shown.
func BuiltIn() (all Rules) {
	for _, pattern := range []string{"*" + resultsSuffix, "*." + uniqueQueue, uniqueQueue} {
		own := Policy{}
		for _, e := range (Rules{}).Effective(pattern) {
			if e.Pattern == pattern {
				own[e.Setting] = e.Value
			}
		}
		all = append(all, Rule{pattern, own, Default})
	}
	return all
}

// changesIDs reports whether a setting would change the ids of a reserved topic, or turn them off.
func changesIDs(topic, name, value string) bool {
	switch name {
	case ReplaceSetting, UniqueSetting, Dedupe:
		return true
	case Key:
		return IsResults(topic)
	case HomeSetting:
		return value == NoHome
	}
	return false
}

// forQueuesOnly lists the settings that apply to results only if their pattern has the reserved name. They are meant for
// queues: results wait for nobody, and no export lists their topic, so that nobody would create it.
var forQueuesOnly = []string{AlertDepth, autoCreate}

// spareReserved removes the settings that do not apply to a reserved topic.
func (f inForce) spareReserved(topic string) {
	if !IsReserved(topic) {
		return
	}
	for name, e := range f {
		matchesByAccident := IsResults(topic) && !IsResults(e.Pattern) && slices.Contains(forQueuesOnly, name)
		if matchesByAccident || changesIDs(topic, name, e.Value) {
			delete(f, name)
		}
	}
}

// checkReserved refuses a setting that all topics of its pattern would ignore, and a reserved topic for dead letters,
// whose ids would drop some.
func checkReserved(pattern, name, value string) error {
	if name == DeadLetter && IsReserved(value) {
		return fmt.Errorf("%s: the name %s is reserved for tasks", name, value)
	}
	topic, _ := SplitPattern(pattern)
	builtIn := DefaultsOf(topic)[name]
	if builtIn == "" && name != HomeSetting {
		builtIn = offWords[0]
	}
	if IsReserved(topic) && changesIDs(topic, name, value) && value != builtIn {
		return fmt.Errorf("%s=%s cannot be set, because the ids of %s are built in", name, value, reservedPattern(topic))
	}
	return nil
}
