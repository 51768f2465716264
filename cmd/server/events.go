package server

import (
	"context"
	"fmt"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// handOverEvents records the end of a drain and sends this node's events to the others, if the node was drained.
func (s *Server) handOverEvents() {
	if !s.isDrained() {
		return
	}
	status := s.drainer.Status()
	result := admin.Result{OK: true, Summary: fmt.Sprintf("moved %s to other nodes and left the mesh", admin.Plural(status.Moved, "message"))}
	if n := status.Dropped; n > 0 {
		result.Plan.AddDrop(api.Drop{Messages: n, Text: "dropped " + admin.Plural(n, "message") + " of ephemeral topics and channels"})
	}
	if n := status.HistoryLeft; n > 0 {
		result.Plan.AddDrop(api.Drop{State: api.Retained, Messages: n, Text: "left " + admin.Plural(n, "retained message") + " on its disk"})
	}
	s.admin.Record(admin.AuditEntry{Action: admin.Action{Kind: admin.Drained, Nodes: []string{s.name()}}, Result: result})
	s.node.Witnesses.TellAll(s.graceCtx)
}

// drainOnSignal handles a call of Server.Drain. It starts a drain with the configured wait and
// timeout, and records it in the event log as caused by a signal.
func (s *Server) drainOnSignal() {
	drain := func() error { return s.drainer.Drain(s.drainer.Defaults()) }
	if err := s.events().RecordDrain(context.Background(), "a signal", drain); err != nil {
		s.log.Warn("failed to drain", "err", err)
	}
}
