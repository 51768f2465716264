package server

import (
	"context"

	"github.com/nsqmesh/nsqmesh/node/replicas"
)

// sayLeft publishes that the node is being stopped in order. Unlike the goodbye of gossip, that also reaches nodes that start later.
func (s *Server) sayLeft() { s.registry.SetLeft(false) }

// sayEmpty tells the mesh if it need not miss this node. It runs after all parts that take or finish messages have stopped.
func (s *Server) sayEmpty() {
	if s.drainer == nil || s.retired() || s.hasSeat() || !s.node.HoldsNothing() {
		return
	}
	s.registry.SetLeft(true)
	if err := s.mesh.SayLastWord(context.Background()); err != nil {
		s.log.Debug("failed to tell the mesh that this node left empty", "err", err)
	}
}

// hasSeat reports whether the catalog group or a replicated journal may count on this node, also with a copy that it has not opened.
func (s *Server) hasSeat() bool {
	copies, err := replicas.CopiesOn(s.volume, s.opts.DataPath)
	return s.opts.RaftExpect > 0 || err != nil || len(copies) > 0 || len(replicas.VerifyOn(s.volume, s.opts.DataPath)) > 0
}
