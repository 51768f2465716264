package policy

import (
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// DefaultDeadLetters is the topic for the messages that are given up where no policy names another. All
// topics share it, so nobody may subscribe to it, and no pattern with a star applies to it.
const DefaultDeadLetters = "nsqmesh_dead"

// topicKind tells apart the topics that have different defaults.
type topicKind byte

const (
	ordinaryTopic topicKind = iota
	ephemeralTopic
	lettersTopic
	resultsTopic
	uniqueTopic
)

// defaults has the settings that are in force where no policy names them. They are in no list of rules, so
// nothing stores, exports or backs them up. An ephemeral topic keeps nothing on disk, so it has none.
var defaults = [...]Policy{
	ordinaryTopic: {durability: Synced.String(), DeadLetter: DefaultDeadLetters},
	lettersTopic:  {durability: Synced.String()},
	resultsTopic:  {durability: Synced.String(), ReplaceSetting: "/id", MessageTTL: typed.FormatDuration(ResultTTL), AlertDepth: "0"},
	uniqueTopic:   {durability: Synced.String(), DeadLetter: DefaultDeadLetters, UniqueSetting: "/name"},
}

// kindOf returns the kind of a topic, or of all topics of a pattern.
func kindOf(topic string) topicKind {
	switch {
	case names.Ephemeral(topic):
		return ephemeralTopic
	case topic == DefaultDeadLetters:
		return lettersTopic
	case IsResults(topic):
		return resultsTopic
	case isUniqueQueue(topic):
		return uniqueTopic
	}
	return ordinaryTopic
}

// DefaultsOf returns the settings that a topic has before any rule applies. The caller must not change them.
func DefaultsOf(topic string) Policy { return defaults[kindOf(topic)] }

// addDefaults adds the defaults of a topic for the settings that f lacks.
func (f inForce) addDefaults(topic string) {
	for name, value := range DefaultsOf(topic) {
		if _, isNamed := f[name]; isNamed {
			continue
		}
		pattern := "*"
		if defaults[ordinaryTopic][name] != value {
			pattern = reservedPattern(topic)
		}
		f[name] = Effective{name, value, pattern, Default}
	}
}

// defaultsKey is equal for two topics only if they have the same defaults.
func defaultsKey(topic string) byte { return byte(kindOf(topic)) }

// WithoutDefault returns the limits with only the dead-letter topic and the durability that policies ask
// for, by name or by a setting that needs a journal. That is what a node of release 1.2 gives the topic.
func (l Limits) WithoutDefault() Limits {
	if l.hasDefaultDeadLetter {
		l.DeadLetter, l.hasDefaultDeadLetter = "", false
	}
	if l.hasDefaultDurability {
		l.Durability, l.hasDefaultDurability = l.askedDurability, false
	}
	return l
}

// NamedDeadLetter returns the dead-letter topic that a policy names, or "".
func (l *Limits) NamedDeadLetter() string {
	if l.hasDefaultDeadLetter {
		return ""
	}
	return l.DeadLetter
}

// MayBroadcast reports whether a topic passes its messages on without storing them while all its
// channels are ephemeral. It does not if a policy asks for a journal, or sends dead letters there.
func (l *Limits) MayBroadcast() bool {
	asksForJournal := l.Durable()
	if l.hasDefaultDurability {
		asksForJournal = l.askedDurability != InMemory || l.Replicas > 1
	}
	return !asksForJournal && !l.takesLetters
}
