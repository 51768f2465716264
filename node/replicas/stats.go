package replicas

import (
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/node/journal"
)

// JournalStats returns the size of all copies on this node, and how often one was damaged or failed otherwise since the start.
func (r *Replicas) JournalStats() journal.Stats {
	return journal.Stats{Bytes: journal.DirSize(filepath.Join(r.o.DataPath, replicasDir)), Damaged: r.damaged.Load(), Failures: r.failures.Load()}
}
