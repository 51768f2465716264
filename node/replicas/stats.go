package replicas

import (
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/node/journal"
)

// JournalStats returns the size of all copies on this node.
func (r *Replicas) JournalStats() journal.Stats {
	return journal.Stats{Bytes: journal.DirSize(filepath.Join(r.o.DataPath, replicasDir))}
}
