package registry

import "github.com/nsqmesh/nsqmesh/gossip"

// A Registry finds this by type assertion on its Membership. Only a test may import gossip.
var _ lastRuns = (*gossip.Mesh)(nil)
