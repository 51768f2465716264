package server

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestAStopDuringTheFirstSyncGivesNoPartialLookup(t *testing.T) {
	t.Parallel()
	seed, err := net.Listen("tcp", "127.0.0.1:0") // it never answers
	noError(t, err)
	defer seed.Close()
	n := startNode(t, func(o *Options) { o.GossipSeeds = []string{seed.Addr().String()} },
		func(s *Server) { s.seedTimeout = testkit.Patience })
	answer, answered := httptest.NewRecorder(), make(chan struct{})
	go func() {
		defer close(answered)
		n.lookupdAPI.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/nodes", nil))
	}()
	n.stop()
	<-answered
	if answer.Code != http.StatusServiceUnavailable {
		t.Errorf("got %d %s, want 503", answer.Code, answer.Body)
	}
}
