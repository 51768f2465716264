package server

import (
	"io"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestReloadChecksTheConfigFileAndAppliesNothing(t *testing.T) {
	t.Parallel()
	var corrected atomic.Bool
	n := startNode(t, func(o *Options) {
		o.ReadPolicies = func() ([]policy.Rule, error) {
			if !corrected.Load() {
				return nil, io.ErrUnexpectedEOF
			}
			return []policy.Rule{{Pattern: "a", Policy: policy.Policy{"max-depth": "1"}}}, nil
		}
	})
	n.Reload()
	testkit.Wait(t, "the mistake to show", n.policyReloads.failing.Load)
	corrected.Store(true)
	testkit.Wait(t, "the correction to show", func() bool { return !n.policyReloads.failing.Load() })
	if got := n.node.Policies(); len(got) > 0 {
		t.Errorf("in force: %v", got)
	}
}

func TestOnlyPoliciesThatStayInTheFileAreReloaded(t *testing.T) {
	got := ""
	r := &policyReloader{log: slog.New(slog.DiscardHandler), set: func(rules []policy.Rule) { got += rules[0].Pattern }}
	for _, content := range "aaabac!!cdd" {
		r.read = func() ([]policy.Rule, error) {
			if content == '!' {
				return nil, io.ErrUnexpectedEOF
			}
			return []policy.Rule{{Pattern: string(content)}}, nil
		}
		r.poll()
		if r.failing.Load() != (content == '!') {
			t.Errorf("after %c: failing is %v", content, r.failing.Load())
		}
	}
	if got != "ad" {
		t.Errorf("reloaded %q, want a and d", got)
	}
}
