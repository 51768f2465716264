package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// These network faults affect only the traffic between nodes.
var (
	// strikeIsolate cuts a node off from all others.
	strikeIsolate = cutWhere(func(i, j, _ int) bool { return i == 0 || j == 0 })

	// strikeHalves partitions the mesh into halves.
	strikeHalves = cutWhere(func(i, j, _ int) bool { return i%2 != j%2 })

	// strikeBridge partitions the mesh, except for one node that reaches both halves.
	strikeBridge = cutWhere(func(i, j, _ int) bool { return i > 0 && j > 0 && i%2 != j%2 })

	// strikeRing lets every node reach only its two neighbours. It cuts nothing with fewer than four nodes.
	strikeRing = cutWhere(func(i, j, n int) bool { return (i-j+n)%n != 1 && (j-i+n)%n != 1 })

	// strikeOneWay drops the packets from one node to another, but not those in the other direction.
	strikeOneWay = cutWhere(func(i, j, _ int) bool { return i == 0 && j == 1 })

	// strikeUDPLoss drops all gossip UDP packets to and from a node; TCP connections keep working.
	strikeUDPLoss = cutWhere(func(i, j, _ int) bool { return i == 0 || j == 0 }, "ipproto", "udp")
)

// cutWhere returns a strike that drops the packets between the nodes for which lost returns true. lost gets their positions and the number
// of nodes: the struck node is at 0, and the others are shuffled.
func cutWhere(lost func(from, to, nodes int) bool, what ...string) strike {
	return func(t *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) (err error) {
		nodes := slices.Clone(t.members())
		rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		first := slices.Index(nodes, n)
		nodes[0], nodes[first] = nodes[first], nodes[0]
		for i, from := range nodes {
			for j, to := range nodes {
				if i != j && lost(i, j, len(nodes)) {
					mend, cause := t.net.cut(from.index, to.index, what...)
					defer mend()
					err = errors.Join(err, cause)
				}
			}
		}
		sleep.For(ctx, d)
		return err
	}
}

// strikeBadNet drops, delays and reorders packets on all paths, those of clients too.
func strikeBadNet(t *torture, ctx context.Context, _ *node, d time.Duration, _ *rand.Rand) error {
	mend, err := t.net.degrade()
	if err != nil {
		t.cfg.logf("cannot simulate a bad network: %v", err)
		return nil
	}
	defer mend()
	sleep.For(ctx, d)
	return nil
}
