package policy

import "github.com/nsqmesh/nsqmesh/node/names"

// defaults holds the settings that are in force where no policy names them. They are in no list of
// rules, so nothing stores, exports or backs them up.
var defaults = Policy{durability: Synced.String()}

// DefaultsOf returns the settings that a topic has before any rule applies. An ephemeral topic keeps
// nothing on disk, so it has none. The caller must not change them.
func DefaultsOf(topic string) Policy {
	if names.Ephemeral(topic) {
		return nil
	}
	return defaults
}

// defaultsKey is equal for two topics only if they have the same defaults.
func defaultsKey(topic string) byte { return byte(len(DefaultsOf(topic))) }

// WithoutDefault returns the limits with only the durability that policies ask for, by name or by a
// setting that needs a journal. That is what a node of release 1.2 gives the topic.
func (l Limits) WithoutDefault() Limits {
	if l.hasDefaultDurability {
		l.Durability, l.hasDefaultDurability = l.askedDurability, false
	}
	return l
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
