package registry

import (
	"cmp"
	"slices"
)

// committedIntents holds the catalog's intents for one topic. Its methods with and without return a
// new value, so snapshots can share the old one.
type committedIntents struct {
	// current holds all intents except the deletes of channels, sorted by compareIntents.
	current []Intent

	// deleted holds the latest delete of each channel. Deletes pile up, so they are kept in a tree,
	// which a change need not copy.
	deleted nameMap[Intent]
}

func compareIntents(a, b Intent) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Channel, b.Channel))
}

func deletesChannel(kind IntentKind, channel string) bool { return kind == Delete && channel != "" }

func (a committedIntents) len() int { return len(a.current) + a.deleted.len() }

func (a committedIntents) find(kind IntentKind, channel string) (Intent, bool) {
	if deletesChannel(kind, channel) {
		i := a.deleted.get(channel)
		return i, i.Kind == Delete
	}
	at, found := slices.BinarySearchFunc(a.current, Intent{Kind: kind, Channel: channel}, compareIntents)
	if !found {
		return Intent{}, false
	}
	return a.current[at], true
}

// all returns the intents, sorted. The caller must not change them.
func (a committedIntents) all() []Intent {
	if a.deleted.len() == 0 {
		return a.current
	}
	list := slices.Clone(a.current)
	for _, i := range a.deleted.all() {
		list = append(list, i)
	}
	slices.SortFunc(list, compareIntents)
	return list
}

// with returns a topic's committed creates, deletes and pauses after adding i. i replaces an earlier intent of the same
// kind and channel. The delete of a channel replaces all intents of that channel, and that of the topic replaces all.
func (a committedIntents) with(i Intent) committedIntents {
	if i.Kind == Delete && i.Channel == "" {
		return committedIntents{current: []Intent{i}}
	}
	a.current = slices.DeleteFunc(slices.Clone(a.current), func(old Intent) bool {
		return old.Channel == i.Channel && (old.Kind == i.Kind || i.Kind == Delete)
	})
	a.insert(i)
	return a
}

// insert adds an intent of a new kind or name. It changes a.current in place, so the caller must own that slice.
func (a *committedIntents) insert(i Intent) {
	if deletesChannel(i.Kind, i.Channel) {
		a.deleted.set(i.Channel, i)
		return
	}
	at, _ := slices.BinarySearchFunc(a.current, i, compareIntents)
	a.current = slices.Insert(a.current, at, i)
}

// without returns a copy that lacks the intent i. The original stays unchanged, because snapshots
// may share it.
func (a committedIntents) without(i Intent) committedIntents {
	if deletesChannel(i.Kind, i.Channel) {
		a.deleted.remove(i.Channel)
	} else {
		a.current = slices.DeleteFunc(slices.Clone(a.current), func(old Intent) bool { return old == i })
	}
	return a
}
