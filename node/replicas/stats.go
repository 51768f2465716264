package replicas

import (
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// JournalStats returns the size of all replicas on this node, and how often one was damaged or failed otherwise since the start.
func (r *Replicas) JournalStats() journal.Stats {
	bytes := files.On(r.o.Disk).DirSize(filepath.Join(r.o.DataPath, replicasDir))
	return journal.Stats{Bytes: bytes, Damaged: r.counters.Damaged.Load(), Failures: r.counters.Failures.Load()}
}

// Usage returns the sizes of the topics in each journal that this node leads, and in each other one that it has a replica of.
func (r *Replicas) Usage() (led, followed []map[string]journal.Usage) {
	for _, g := range r.all() {
		switch s := g.currentState(); {
		case s.replica == nil:
		case s.delivering:
			led = append(led, s.replica.Usage())
		default:
			followed = append(followed, s.replica.Usage())
		}
	}
	return led, followed
}
