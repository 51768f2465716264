package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// awaitCatalogGroup waits until the voters have formed their group.
func (t *torture) awaitCatalogGroup(ctx context.Context) error {
	if !settings[t.cfg.setting].raft {
		return nil
	}
	if !until(ctx, patience, 50*time.Millisecond, func() bool { n, _ := t.leader(ctx); return n != nil }) {
		return errors.New("the catalog group did not form")
	}
	return nil
}

// awaitVoters waits until voters that are gone for good have been replaced. Detecting a loss takes a moment, so all voters must be alive
// for 3 s.
func (t *torture) awaitVoters(ctx context.Context) {
	untilSteady(ctx, patience, 30, func() bool {
		n, r := t.leader(ctx)
		return n != nil && r.Voters == r.VotersAlive
	})
}

// leader returns the leader of the catalog group and its /raft status, or nil if there is none.
func (t *torture) leader(ctx context.Context) (*node, api.Raft) {
	for _, n := range t.members() {
		var r api.Raft
		if get(ctx, "http://"+n.where().lookup+"/raft", &r) == nil && r.Role == "leader" {
			return n, r
		}
	}
	return nil, api.Raft{}
}

// strikeLeader kills the leader of the catalog group.
func strikeLeader(t *torture, ctx context.Context, _ *node, d time.Duration, rng *rand.Rand) error {
	n, _ := t.leader(ctx)
	if n == nil || !n.fault.TryLock() {
		return nil
	}
	defer n.fault.Unlock()
	if !n.running() {
		return nil
	}
	t.cfg.logf("%v leads", n)
	return strikeKill(t, ctx, n, d, rng)
}
