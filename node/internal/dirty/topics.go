package dirty

import (
	"maps"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Topics passes the names of changed topics to one loop. It is safe for concurrent use.
type Topics struct {
	// added wakes the loop. Several signals may coalesce.
	added chan struct{}

	mu    sync.Mutex
	names Set
}

// NewTopics returns an empty Topics.
func NewTopics() *Topics { return &Topics{added: make(chan struct{}, 1)} }

// Add adds names and wakes the loop, even if there are none. It does not block.
func (t *Topics) Add(names ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range names {
		t.names.Add(name, "")
	}
	sleep.Signal(t.added)
}

// C receives after each Add. Signals may coalesce.
func (t *Topics) C() <-chan struct{} { return t.added }

// Take returns the names that were added since its last call, sorted.
func (t *Topics) Take() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.names.Take()))
}
