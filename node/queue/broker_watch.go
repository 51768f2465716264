package queue

import (
	"maps"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
)

// Watch tells one reader which topics were created, deleted or paused, or had a channel that was, or
// that got its first local consumer or lost its last. It keeps names and no events, so a slow reader
// costs nothing and misses no topic.
type Watch struct {
	// c has room for one signal, so changes coalesce.
	c chan struct{}

	owner *watchers

	// names holds the changes that the reader has not taken yet. owner.mu guards it.
	names dirty.Set
}

// C receives after a change. Changes may coalesce.
func (w *Watch) C() <-chan struct{} { return w.c }

// Take returns the topics and channels that changed since the last call of Take or Names.
func (w *Watch) Take() dirty.Set {
	w.owner.mu.Lock()
	defer w.owner.mu.Unlock()
	return w.names.Take()
}

// Names is like Take, but returns only the topics.
func (w *Watch) Names() []string { return slices.Collect(maps.Keys(w.Take())) }

// Close ends the watch.
func (w *Watch) Close() {
	w.owner.mu.Lock()
	defer w.owner.mu.Unlock()
	delete(w.owner.all, w)
}

// watchers are all watches of a broker.
type watchers struct {
	mu  sync.Mutex
	all map[*Watch]struct{}
}

func (ws *watchers) join() *Watch {
	w := &Watch{c: make(chan struct{}, 1), owner: ws}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.all == nil {
		ws.all = map[*Watch]struct{}{}
	}
	ws.all[w] = struct{}{}
	return w
}

// add records in every Watch that a channel has changed, or the topic if channel is empty, and wakes
// their readers.
func (ws *watchers) add(topic, channel string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for w := range ws.all {
		w.names.Add(topic, channel)
		sleep.Signal(w.c)
	}
}
