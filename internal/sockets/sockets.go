// Package sockets gives a node another network, disk and clock than the operating system's, for the simulation. They travel in the context of
// server.Run, so that they are no part of the options that programs see.
package sockets

import (
	"context"
	"net"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// Network opens sockets.
type Network interface {
	ListenPacket(address string) (net.PacketConn, error)
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

type key struct{}

// With returns a context in which a node listens, and dials other nodes, on n.
func With(ctx context.Context, n Network) context.Context {
	return context.WithValue(ctx, key{}, n)
}

type isolatedKey struct{}

// Isolate is like With, for a network whose addresses mean nothing outside it. The node then makes its HTTP calls to
// other nodes there too.
func Isolate(ctx context.Context, n Network) context.Context {
	return context.WithValue(With(ctx, n), isolatedKey{}, true)
}

// IsIsolated reports whether a context comes from Isolate.
func IsIsolated(ctx context.Context) bool { return ctx.Value(isolatedKey{}) != nil }

// CatalogDisk is a disk for WithDisk whose faults also reach the catalog's log, which bbolt writes itself.
type CatalogDisk interface {
	// BeforeCatalogWrite is called before each append to that log, and may delay or fail it.
	BeforeCatalogWrite() error
}

type diskKey struct{}

// WithDisk returns a context that makes server.Run use disk in place of the real file system, for tests and
// simulations.
func WithDisk(ctx context.Context, disk files.System) context.Context {
	return context.WithValue(ctx, diskKey{}, disk)
}

type clockKey struct{}

// WithClock returns a context in which a node has a wall clock of its own. Its type belongs to a higher floor.
func WithClock[C any](ctx context.Context, clock *C) context.Context {
	return context.WithValue(ctx, clockKey{}, clock)
}

// Of returns the network, the disk and the clock of a context. By default they are those of the operating system,
// for which a nil network or clock stands.
func Of[C any](ctx context.Context) (Network, files.System, *C) {
	network, _ := ctx.Value(key{}).(Network)
	disk, ok := ctx.Value(diskKey{}).(files.System)
	if !ok {
		disk = files.NodeOS{}
	}
	clock, _ := ctx.Value(clockKey{}).(*C)
	return network, disk, clock
}
