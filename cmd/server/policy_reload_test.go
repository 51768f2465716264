package server

import (
	"io"
	"log/slog"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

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
		r.look()
		if r.failing.Load() != (content == '!') {
			t.Errorf("after %c: failing is %v", content, r.failing.Load())
		}
	}
	if got != "ad" {
		t.Errorf("reloaded %q, want a and d", got)
	}
}
