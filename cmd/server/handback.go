package server

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/node/handback"
)

// finishHandBack deals with an interrupted hand-back, which may have left messages both in journals and in disk queues.
func (s *Server) finishHandBack() error {
	if err := handback.Recover(context.Background(), handback.Options{DataPath: s.opts.DataPath, Disk: s.volume, Log: s.log}); err != nil {
		return fmt.Errorf("finish an interrupted nsqmesh journal hand-back: %w", err)
	}
	return nil
}

// logStopped writes the last line of a clean stop. Whoever starts a stock nsqd next would otherwise miss the backlog without a word.
func (s *Server) logStopped() {
	if s.node == nil || !s.node.HoldsDurableMessages() {
		s.log.Info("nsqmesh stopped")
		return
	}
	dir, _ := filepath.Abs(s.opts.DataPath)
	s.log.Info("nsqmesh stopped; messages wait in its journal, so run this command if a stock nsqd is to deliver them",
		"command", "nsqmesh journal hand-back --data-path="+dir)
}
