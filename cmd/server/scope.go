package server

import (
	"cmp"
	"fmt"
)

// The values of Options.DefaultScope.
const (
	scopeMesh  = "mesh"
	scopeLocal = "local"
)

// prepareScope checks and completes the default scope of deletes.
func (s *Server) prepareScope() error {
	o := s.opts
	s.scopeWarningDue.Store(o.NamedNsqd && o.DefaultScope == "")
	o.DefaultScope = cmp.Or(o.DefaultScope, scopeMesh)
	if o.DefaultScope != scopeMesh && o.DefaultScope != scopeLocal {
		return fmt.Errorf("--default-scope must be %s or %s, not %q", scopeMesh, scopeLocal, o.DefaultScope)
	}
	return nil
}

// warnAboutScope warns once that scripts for an nsqd now delete on other nodes too, as soon as there are any.
func (s *Server) warnAboutScope() {
	if s.scopeWarningDue.Load() && s.liveNodes() > 0 && s.scopeWarningDue.Swap(false) {
		s.log.Warn("a delete at the nsqd port applies to all nodes, unlike in NSQ: " +
			"set --default-scope=local if scripts delete topics or channels node by node, or --default-scope=mesh to confirm")
	}
}
