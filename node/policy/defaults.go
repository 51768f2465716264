package policy

import "github.com/nsqmesh/nsqmesh/internal/names"

// DefaultDeadLetters is the topic for the messages that are given up where no policy names another. All
// topics share it, so nobody may subscribe to it, and no pattern with a star applies to it.
const DefaultDeadLetters = "nsqmesh_dead"

// These settings are in force where no policy names them. They are in no list of rules, so nothing
// stores, exports or backs them up.
var (
	defaults          = Policy{durability: Synced.String(), DeadLetter: DefaultDeadLetters}
	defaultsOfLetters = Policy{durability: Synced.String()}
)

// DefaultsOf returns the settings that a topic has before any rule applies. An ephemeral topic keeps
// nothing on disk, so it has none. The caller must not change them.
func DefaultsOf(topic string) Policy {
	switch {
	case names.Ephemeral(topic):
		return nil
	case topic == DefaultDeadLetters:
		return defaultsOfLetters
	}
	return defaults
}

// addDefaults adds the defaults of a topic for the settings that f lacks.
func (f inForce) addDefaults(topic string) {
	for name, value := range DefaultsOf(topic) {
		if _, isNamed := f[name]; !isNamed {
			f[name] = Effective{name, value, "*", Default}
		}
	}
}

// defaultsKey is equal for two topics only if they have the same defaults.
func defaultsKey(topic string) byte { return byte(len(DefaultsOf(topic))) }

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
