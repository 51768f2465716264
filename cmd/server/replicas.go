package server

import (
	"fmt"
	"log/slog"

	"github.com/nsqmesh/nsqmesh/node/replicas"
)

// startReplicas opens this node's replicas.
func (s *Server) startReplicas() {
	if s.mesh == nil {
		return
	}
	s.life.run("topics of other nodes", s.node.RunMissing)
	s.life.run("replicated journals", s.node.Replication.Run)
}

// Copies lists the replicated journals in the data directory of a stopped node.
func Copies(dataPath string) ([]string, error) { return replicas.Copies(dataPath) }

// RecoverJournals makes a stopped node deliver the messages in its replicas after its next start, without the other members.
func RecoverJournals(dataPath string, ids []string) error {
	return whileStopped(dataPath, func() error {
		for _, id := range ids {
			if err := replicas.Recover(dataPath, id, slog.Default()); err != nil {
				return fmt.Errorf("recover journal %s: %w", id, err)
			}
		}
		return nil
	})
}
