package testmesh

import (
	"context"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// Catalog stands for a node's store in the catalog group, and implements peers.Catalog.
type Catalog struct {
	// Slow keeps commands from the node's registry until a ReadBarrier. Stuck also fails that.
	Slow, Stuck bool

	// Refuses fails Apply before the commit, and TimesOut after it.
	Refuses, TimesOut bool

	of      *Node
	applied int
}

// Active implements peers.Catalog.
func (c *Catalog) Active() bool { return c.of.mesh.HasCatalog }

// Apply implements peers.Catalog.
func (c *Catalog) Apply(_ context.Context, cmd []byte) ([]byte, error) {
	if c.Refuses {
		return nil, peers.ErrNoQuorum
	}
	m := c.of.mesh
	m.committing.Lock()
	defer m.committing.Unlock()
	m.commands = append(m.commands, cmd)
	for _, n := range m.all() {
		if !n.Catalog.Slow && !n.Catalog.Stuck {
			n.Catalog.catchUp()
		}
	}
	if c.TimesOut {
		return nil, peers.ErrNoQuorum
	}
	return nil, nil
}

// ReadBarrier implements peers.Catalog.
func (c *Catalog) ReadBarrier(context.Context) error {
	if c.Stuck {
		return peers.ErrNoQuorum
	}
	c.of.mesh.committing.Lock()
	defer c.of.mesh.committing.Unlock()
	c.catchUp()
	return nil
}

func (c *Catalog) catchUp() {
	c.of.Registry.Intents.Catalog().Apply(c.of.mesh.commands[c.applied:]...)
	c.applied = len(c.of.mesh.commands)
}
