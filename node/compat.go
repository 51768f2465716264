package node

import "context"

// This file keeps the names that earlier releases have exported. The program uses none of them.

// upToDate takes the Mesh from where earlier releases were given it.
func (o Options) upToDate() Options {
	if o.Mesh == nil {
		o.Mesh, _ = o.Streams.(Mesh)
	}
	return o
}

// Neighbours is no longer called: a node asks the others itself, through its Mesh.
type Neighbours interface {
	Channels(topic string) []string
	CatchUp(topic string) error
	Spread(topic, channel string)
	Tell(topic string)
}

// RunEmptying is a part of Serve.
func (n *Node) RunEmptying(ctx context.Context) error { return n.peers.Serve(ctx, emptyCall.Name) }

// RunPolicyAnswers is a part of Serve.
func (n *Node) RunPolicyAnswers(ctx context.Context) error { return n.peers.Serve(ctx, lossCall.Name) }

// TombstoneProducer is Tombstone without its error.
func (l Lookup) TombstoneProducer(topic, node string) { _ = l.Tombstone(topic, node) }
