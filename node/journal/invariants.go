package journal

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// checkReplica checks that a follower has the state that every other one in this process had after the same entry, whether it came by the
// log, by a snapshot or from its own disk. Where the messages lie is each replica's own business. The directories of a journal's replicas
// are in directories of the same name.
func (j *Journal) checkReplica() {
	if !invariants.On {
		return
	}
	var state []string
	for _, t := range j.allTopics() {
		t.mu.Lock()
		for channel, c := range t.cursors {
			state = append(state, fmt.Sprintf("%s/%s next %d unfinished %v", t.name, channel, c.next, slices.Sorted(maps.Keys(c.replayed))))
		}
		if t.last > 0 {
			state = append(state, fmt.Sprintf("%s last %d released %d", t.name, t.last, t.released))
		}
		t.mu.Unlock()
	}
	slices.Sort(state)
	key := fmt.Sprintf("journal %s after entry %d", filepath.Base(filepath.Dir(j.o.Dir)), j.index)
	invariants.Agree(key, strings.Join(state, ", "))
}
