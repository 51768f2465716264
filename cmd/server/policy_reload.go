package server

import (
	"context"
	"log/slog"
	"reflect"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// policyReloader follows the policies of the config file.
type policyReloader struct {
	// read and set read the policies from the file, and put them into force.
	read func() ([]policy.Rule, error)
	set  func([]policy.Rule)

	log *slog.Logger

	// inForce and lastRead are the policies that were last applied, and those of the previous poll. A
	// change is applied only when two polls agree, as the file may be half written. Only poll uses
	// them.
	inForce, lastRead []policy.Rule

	// failing is set while the file cannot be read or is invalid. Vitals and metrics show it.
	failing atomic.Bool
}

// startPolicyReloads rereads the policies of the config file periodically. Without an interval, the file is only
// validated, on each Reload.
func (s *Server) startPolicyReloads() {
	o := s.opts
	s.policyReloads = &policyReloader{read: o.ReadPolicies, set: s.node.SetFilePolicies, log: s.log, inForce: o.Policies, lastRead: o.Policies}
	if o.ReadPolicies == nil {
		return
	}
	if o.PolicyReloadInterval == 0 {
		s.life.run("config checks", func(ctx context.Context) error { return s.policyReloads.check(ctx, s.checkConfig) })
		return
	}
	s.life.run("policy reloads", func(ctx context.Context) error {
		for sleep.For(ctx, o.PolicyReloadInterval) {
			s.policyReloads.poll()
		}
		return nil
	})
}

// check validates the config file at each signal, and applies nothing. It polls a bad file until that is corrected.
func (r *policyReloader) check(ctx context.Context, asked <-chan struct{}) error {
	for sleep.Until(ctx, asked) {
		_, err := r.read()
		if err != nil {
			r.log.Error("failed to read the config file; correct it before a restart", "err", err)
			r.failing.Store(true)
		}
		for err != nil && sleep.For(ctx, pollInterval) {
			_, err = r.read()
		}
		r.failing.Store(false)
	}
	return nil
}

// poll reads the policies of the config file, and applies them only if two reads in a row agree. A half-written file
// could lack a retain setting, and so delete retained messages.
func (r *policyReloader) poll() {
	rules, err := r.read()
	wasFailing := r.failing.Swap(err != nil)
	if err != nil {
		if !wasFailing {
			r.log.Error("failed to reload the policies of the config file, keeping the old ones", "err", err)
		}
		r.lastRead = r.inForce
		return
	}
	if reflect.DeepEqual(rules, r.lastRead) && !reflect.DeepEqual(rules, r.inForce) {
		r.set(rules)
		r.log.Info("policies of the config file reloaded", "before", r.inForce, "after", rules)
		r.inForce = rules
	}
	r.lastRead = rules
}
