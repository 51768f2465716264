package server

import (
	"context"

	"github.com/nsqmesh/nsqmesh/node/replicas"
)

// announceStop records a clean stop in the registry. Unlike gossip's leave message, it also reaches nodes that start
// later.
func (s *Server) announceStop() {
	const knownEmpty = false
	s.registry.SetLeft(knownEmpty)
}

// announceIfEmpty tells the mesh if this node stops without messages, replicas or a vote, so that no alert reports it. It
// must run after all parts that take or finish messages have stopped.
func (s *Server) announceIfEmpty() {
	started := s.drainer != nil
	if !started || s.isDrained() || s.hasVoteOrReplica() || !s.node.HoldsNothing() {
		return
	}
	s.registry.SetLeft(true)
	if err := s.mesh.SayLastWord(context.Background()); err != nil {
		s.log.Debug("failed to tell the mesh that this node left empty", "err", err)
	}
}

// hasVoteOrReplica reports whether this node may vote in the catalog group, or may have a replica, even a damaged one.
func (s *Server) hasVoteOrReplica() bool {
	journals, err := replicas.Copies(s.volume, s.opts.DataPath)
	return s.opts.RaftExpect > 0 || err != nil || len(journals) > 0 || len(replicas.Verify(s.volume, s.opts.DataPath)) > 0
}
