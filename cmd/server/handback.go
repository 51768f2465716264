package server

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/handback"
)

// HandBack moves the messages of a stopped node's local journals, and of the named replicas, to the files of a stock nsqd.
func HandBack(ctx context.Context, dataPath string, replicas []string, log *slog.Logger) (result handback.Result, err error) {
	err = whileStopped(dataPath, func() error {
		written := "nsqd.dat" // the directory itself may belong to root
		if !existsIn(dataPath, written) {
			written = dataMarker
		}
		disk, err := files.OwnedLike(filepath.Join(dataPath, written))
		if err == nil {
			result, err = handback.Run(ctx, handback.Options{DataPath: dataPath, Disk: disk, Replicas: replicas, Log: log})
		}
		return err
	})
	return result, err
}

// PreviewHandBack counts what HandBack would move.
func PreviewHandBack(dataPath string, replicas []string, log *slog.Logger) (result handback.Result, err error) {
	err = whileStopped(dataPath, func() (err error) {
		result, err = handback.Preview(handback.Options{DataPath: dataPath, Replicas: replicas, Log: log})
		return err
	})
	return result, err
}

// finishHandBack completes a hand-back that was interrupted while messages were both in journals and in disk queues.
func (s *Server) finishHandBack() error {
	if !existsIn(s.opts.DataPath, handback.MarkFile) {
		return nil
	}
	return whileStopped(s.opts.DataPath, func() error {
		s.log.Info("finishing an interrupted hand-back")
		_, err := handback.Run(context.Background(), handback.Options{DataPath: s.opts.DataPath, Disk: s.volume, Log: s.log})
		if err != nil {
			return fmt.Errorf("finish an interrupted nsqmesh journal hand-back: %w", err)
		}
		return nil
	})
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
