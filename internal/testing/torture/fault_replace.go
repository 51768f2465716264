package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const (
	drainTimeout  = 15 * time.Second // of one drain; other faults may make it fail
	drainPatience = 90 * time.Second // for the one that works
)

// strikeReplace replaces all nodes, one after another: a new node joins, the old one is drained and
// ends, and the catalog group is whole again before the next. Nothing may be lost, and no first voter is left.
func strikeReplace(t *torture, ctx context.Context, _ *node, _ time.Duration, _ *rand.Rand) error {
	for _, n := range t.members() {
		n.fault.Lock()
		err := t.replace(ctx, n)
		n.fault.Unlock()
		if err != nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

func (t *torture) replace(ctx context.Context, n *node) error {
	t.resourceLock("keys").Lock() // the new node would miss a key rotation
	defer t.resourceLock("keys").Unlock()
	t.revive(n)
	t.awaitReady(ctx, n)
	fresh, err := t.newNode(n.index, fmt.Sprintf("node%d-%d", n.index, t.ledger.now().Milliseconds()))
	if err != nil {
		return err
	}
	next, err := t.newAddress(n)
	if err != nil {
		return err
	}
	fresh.address.Store(next)
	if err := fresh.launch(); err != nil {
		return err
	}
	t.awaitReady(ctx, fresh)
	ended := t.ledger.drain(n)
	defer ended()
	if err = n.drainAway(ctx); err == nil {
		n.replaceWith(fresh)
	} else {
		err = errors.Join(err, fresh.stop())
	}
	if err == nil && settings[t.cfg.setting].raft {
		t.awaitVoters(ctx)
	}
	return err
}

// drainAway drains a node until it has ended. A drain fails while faults keep the others from taking its messages.
func (n *node) drainAway(ctx context.Context) error {
	ended := until(ctx, drainPatience, 200*time.Millisecond, func() bool {
		_ = n.post(fmt.Sprintf("/drain?wait=100ms&timeout=%v", drainTimeout), nil) // it may be draining already
		return !n.running()
	})
	if !ended {
		return fmt.Errorf("%v is not drained after %v", n, drainPatience)
	}
	if !n.cmd.ProcessState.Success() {
		return fmt.Errorf("%v ended its drain with %v", n, n.cmd.ProcessState)
	}
	return nil
}

// replaceWith replaces n's process, which has ended, with that of fresh, along with its disk and address.
func (n *node) replaceWith(fresh *node) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dir, n.flags, n.env, n.clock = fresh.dir, fresh.flags, fresh.env, fresh.clock
	n.small, n.disk, fresh.small, fresh.disk = fresh.small, fresh.disk, n.small, n.disk // so that each is unmounted once
	n.cmd, n.exited, n.other = fresh.cmd, fresh.exited, fresh.other
	n.address.Store(fresh.where())
}

// strikeReuse moves a node and gives its old address to a second mesh, which has the same cluster name and keys but does not know the
// first. The two must not merge.
func strikeReuse(t *torture, ctx context.Context, n *node, d time.Duration, _ *rand.Rand) error {
	freed := n.where()
	next, err := t.newAddress(n)
	if err != nil {
		return err
	}
	if err := t.stop(n); err != nil {
		return err
	}
	n.address.Store(next)
	first, err := t.launchStranger(n, 0, nil)
	if err != nil {
		return err
	}
	defer first.kill()
	second, err := t.launchStranger(n, 1, freed, first.where().gossip)
	if err != nil {
		return err
	}
	defer second.kill()
	apart := first.awaitApart(ctx, max(time.Second, d/2)) // the first mesh looks for the node at its old address
	return errors.Join(apart, t.launch(n), first.awaitApart(ctx, time.Second))
}

// launchStranger starts a node of a second mesh on the host of a node, at the given address or, if that is nil, a free one.
func (t *torture) launchStranger(host *node, i int, at *address, seeds ...string) (*node, error) {
	s := &node{cfg: t.cfg, bin: t.cfg.bin, index: 100*(i+1) + host.index, within: host.within, seeds: func() []string { return seeds }}
	s.dir = filepath.Join(t.cfg.dir, fmt.Sprint("stranger", s.index))
	if err := errors.Join(os.RemoveAll(s.dir), os.MkdirAll(s.dir, 0o700)); err != nil {
		return nil, err
	}
	if at == nil {
		ports := [6]int{4250, 4251, 4260, 4261, 4255, 4256}
		if t.net == nil {
			var err error
			if ports, err = freePorts(host.where().host); err != nil {
				return nil, err
			}
		}
		at = addressOf(host.where().host, ports)
	}
	s.address.Store(at)
	return s, errors.Join(s.writeMeshID(otherMesh), s.launch())
}

// awaitApart watches a node of the second mesh for d, and returns an error if it lists nodes of the first.
func (n *node) awaitApart(ctx context.Context, d time.Duration) error {
	var nodes api.Lookup
	met := until(ctx, d, 100*time.Millisecond, func() bool {
		nodes = api.Lookup{}
		return get(ctx, "http://"+n.where().lookup+"/nodes", &nodes) == nil && len(nodes.Producers) > 2
	})
	if met {
		return fmt.Errorf("two meshes merged: %s", producerNames(nodes))
	}
	return nil
}
