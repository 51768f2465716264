package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// lateRaft applies committed changes only when ReadBarrier is called.
type lateRaft struct {
	Raft
	sync func() error
}

func (r lateRaft) ReadBarrier(context.Context) error { return r.sync() }

func TestConsistentReadsWaitForCatalog(t *testing.T) {
	for name, c := range map[string]struct {
		value string
		err   error
		code  int
		late  bool
	}{
		"0 does not":       {"0", nil, http.StatusNotFound, false},
		"1 does":           {"1", nil, http.StatusOK, true},
		"no quorum":        {"1", fmt.Errorf("only n1: %w", node.ErrNoQuorum), http.StatusServiceUnavailable, false},
		"no authority":     {"1", ErrNoAuthority, http.StatusBadRequest, false},
		"an invalid value": {"perhaps", nil, http.StatusBadRequest, false},
	} {
		t.Run(name, func(t *testing.T) {
			var l *testLookupd
			raft := lateRaft{sync: func() error {
				if c.err == nil {
					l.Intents.Intend(registry.Intent{Kind: registry.Create, Topic: "late"})
				}
				return c.err
			}}
			l = newTestLookupd(t, func(o *LookupdOptions) { o.Raft = raft })
			if got := l.ask("GET", "/lookup?topic=late&consistent="+c.value); got.Code != c.code {
				t.Errorf("%d %s", got.Code, got.Body)
			}
			if known := l.Lookups.View().Topic("late") != nil; known != c.late {
				t.Errorf("the topic is known: %v", known)
			}
		})
	}
}

func TestAllReadsOfTheRegistryCanBeConsistent(t *testing.T) {
	raft := lateRaft{sync: func() error { return node.ErrNoQuorum }}
	with, without := newTestLookupd(t, func(o *LookupdOptions) { o.Raft = raft }), newTestLookupd(t)
	for _, path := range []string{"/topics?", "/nodes?", "/channels?topic=t&", "/lookup?topic=t&"} {
		if got := with.ask("GET", path+"consistent=1"); got.Code != http.StatusServiceUnavailable {
			t.Errorf("%s without a quorum: %d %s", path, got.Code, got.Body)
		}
		if got := without.ask("GET", path+"consistent=1"); got.Code != http.StatusBadRequest {
			t.Errorf("%s without a catalog: %d %s", path, got.Code, got.Body)
		}
		if got := with.ask("GET", path); got.Code == http.StatusServiceUnavailable {
			t.Errorf("%s waits without consistent=1", path)
		}
	}
}
