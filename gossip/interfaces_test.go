package gossip

import "github.com/nsqmesh/nsqmesh/node/registry"

// A Mesh finds these by type assertion on its State. Only a test may import the registry.
var (
	_ history    = (*registry.Registry)(nil)
	_ ownedState = (*registry.Registry)(nil)
	_ rejoiner   = (*registry.Registry)(nil)
	_ ownedState = (*counterState)(nil)
)
