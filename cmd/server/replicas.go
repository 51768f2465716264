package server

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/nsqmesh/nsqmesh/node/replicas"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// startReplicas opens this node's replicas.
func (s *Server) startReplicas() {
	if s.mesh == nil {
		return
	}
	s.life.run("topics of other nodes", s.node.RunMissing)
	s.life.run("replicated journals", s.node.Replication.Run)
	s.node.Replication.AwaitStart() // scripts check a new node, or restore into it, as soon as it has announced itself
}

// Copies lists the replicated journals in the data directory of a stopped node.
func Copies(dataPath string) ([]string, error) { return replicas.Copies(nil, dataPath) }

// RecoverJournals makes a stopped node deliver the messages in its replicas after its next start, without the other members.
func RecoverJournals(dataPath string, ids []string) error {
	return whileStopped(dataPath, func() error {
		for _, id := range ids {
			err := replicas.Recover(dataPath, id, slog.Default())
			if errors.Is(err, raftstore.ErrDamaged) || errors.Is(err, raftstore.ErrNothingToRecover) {
				err = fmt.Errorf("%w; this replica is beyond recovery: recover the journal on another node, "+
					"and run nsqmesh journal discard --data-path=%s %s here", err, dataPath, id)
			}
			if err != nil {
				return fmt.Errorf("recover journal %s: %w", id, err)
			}
		}
		return nil
	})
}
