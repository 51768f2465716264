// Package sockets gives a node another network, disk and clock than the operating system's, for the simulation. They travel in the context of
// server.Run, so that they are no part of the options that programs see.
package sockets

import (
	"context"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

type key struct{}

// With returns a context in which a node listens, and dials other nodes, on n.
func With(ctx context.Context, n gossip.Network) context.Context {
	return context.WithValue(ctx, key{}, n)
}

// Of returns the network of a context, or nil for the operating system's.
func Of(ctx context.Context) gossip.Network {
	n, _ := ctx.Value(key{}).(gossip.Network)
	return n
}

type diskKey struct{}

// WithDisk returns a context in which a node keeps its data directory on a disk.
func WithDisk(ctx context.Context, disk files.System) context.Context {
	return context.WithValue(ctx, diskKey{}, disk)
}

// DiskOf returns the disk of a context, or nil for the operating system's.
func DiskOf(ctx context.Context) files.System {
	disk, _ := ctx.Value(diskKey{}).(files.System)
	return disk
}

type clockKey struct{}

// WithClock returns a context in which a node has a wall clock of its own.
func WithClock(ctx context.Context, clock *message.Clock) context.Context {
	return context.WithValue(ctx, clockKey{}, clock)
}

// ClockOf returns the clock of a context, or nil for the operating system's.
func ClockOf(ctx context.Context) *message.Clock {
	clock, _ := ctx.Value(clockKey{}).(*message.Clock)
	return clock
}
