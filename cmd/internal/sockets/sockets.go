// Package sockets gives a node another network than the operating system's, for the simulation. The network travels in the context of
// server.Run, so that it is no part of the options that programs see.
package sockets

import (
	"context"

	"github.com/nsqmesh/nsqmesh/gossip"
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
