package server

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// allAliveMesh is a mesh whose nodes are all alive, also those that only the registry knows.
type allAliveMesh struct{ *gossip.Mesh }

func (allAliveMesh) Alive(string) bool { return true }

func TestAFullMeshRefusesANode(t *testing.T) {
	first := startNode(t, nil)
	for n := range registry.NodeIDs {
		other := registry.New(registry.Options{ID: fmt.Sprintf("%032x", n+1), Generation: 1}, nil)
		other.SetNode(registry.Node{NodeID: n, NodeIDOrigin: registry.ChosenNodeID})
		for _, chunk := range other.Answer(first.registry.Missing(other.Digest())) {
			if _, err := first.registry.Merge(chunk); err != nil {
				t.Fatal(err)
			}
		}
	}
	var late *Server
	opts := loopback(t)
	opts.GossipSeeds = []string{first.Addresses().Gossip}
	opts.Config = func(Options, func([]string)) httpapi.Config { // called before the node joins
		late.registry.Connect(allAliveMesh{late.mesh})
		return noConfig{}
	}
	late = New(opts)
	late.seedTimeout = testTimeout // the default is too short on a busy machine
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := late.Run(ctx); !errors.Is(err, registry.ErrMeshFull) {
		t.Errorf("Run returned %v, want ErrMeshFull", err)
	}
	for _, d := range first.registry.Documents() {
		if d.Owner == late.id {
			t.Error("the others know the node that was refused")
		}
	}
}
