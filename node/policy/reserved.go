package policy

import (
	"fmt"
	"slices"
	"strconv"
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

	// ReservedReplicas is the number of replicas that reserved topics get in a mesh with as many permanent nodes.
	// They have a home, so that all tasks would otherwise stop with one node.
	ReservedReplicas = 3
)

// FollowsMesh reports whether a topic gets ReservedReplicas or none, as the size of the mesh allows. Rules know
// nothing of that, so AtHome completes their limits.
func (l Limits) FollowsMesh() bool { return l.followsMesh && l.Replicas <= ReservedReplicas }

// AtHome returns the limits of a topic in a home, which may be none. If it follows the mesh, it has that home's replicas.
func (l Limits) AtHome(h Home) Limits {
	if !l.FollowsMesh() {
		return l
	}
	l.Replicas = 0
	if h.Replicas > 1 {
		l.Replicas = ReservedReplicas
	}
	return l
}

// DefaultsAt returns the defaults that a topic with the limits l has, each with the pattern under which users see it.
// They include the replicas that l has from AtHome.
func DefaultsAt(topic string, l Limits) []Effective {
	found := inForce{}
	found.addDefaults(topic)
	if l.FollowsMesh() && l.Replicas > 1 {
		found[replicas] = Effective{replicas, strconv.Itoa(l.Replicas), reservedPattern(topic), Default}
	}
	return found.inOrder()
}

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
