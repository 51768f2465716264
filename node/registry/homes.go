package registry

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// The mesh keeps a text for each topic that has had a home. It is opaque here, and of two texts the greater one wins. Each node repeats it
// in its own document, as it does a policy, so it is known while the home is down.

const maxHome = 256 // bytes of such a text

// homeTexts holds the greatest text of each topic.
type homeTexts struct {
	// all maps each topic to its text. It is written with Registry.mu held, and read without.
	all sync.Map

	// changed collects the topics for the next call of ChangedHomes. Registry.mu guards it.
	changed map[string]bool
}

// Home returns the encoded home of a topic, or "" if it never had one. It takes no lock.
func (r *Registry) Home(topic string) string {
	found, _ := r.homes.all.Load(topic)
	text, _ := found.(string)
	return text
}

// RaiseHome gossips the encoded home of a topic, unless a newer one is known. Newer texts sort after older ones.
func (r *Registry) RaiseHome(topic, text string) {
	r.mu.Lock()
	defer r.commitAndUnlock()
	r.adoptHome(topic, text)
}

// ChangedHomes returns the topics whose homes have changed since the last call. C signals that there are some.
func (r *Registry) ChangedHomes() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer clear(r.homes.changed)
	return slices.Sorted(maps.Keys(r.homes.changed))
}

// adoptHome stores the encoded home of a topic if it is newer, which means that it sorts later. Every node republishes
// it, so that it stays known while the home is down. r.mu is held.
func (r *Registry) adoptHome(topic, text string) {
	if text <= r.Home(topic) || len(text) > maxHome {
		return
	}
	topic, text = strings.Clone(topic), strings.Clone(text)
	r.homes.all.Store(topic, text)
	r.homes.changed[topic] = true
	sleep.Signal(r.changes)
	v := stamped{stamp: Stamp{1, r.own.owner}, text: text} // the store takes an entry without a stamp for a removal
	r.putStamped(key(kindHome, topic), v, noExpiry)
}
