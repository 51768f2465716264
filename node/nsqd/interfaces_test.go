package nsqd

import "github.com/nsqmesh/nsqmesh/node"

// New finds these by type assertion, so a changed method of the node would silently turn CANCEL or
// EPOCH off. They are checked in a test, because this package does not import the node.
var (
	_ canceller = (*node.Node)(nil)
	_ fencer    = (*node.Node)(nil)
)
