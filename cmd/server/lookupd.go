package server

import (
	"context"
	"errors"
	"net/http"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/lookupd"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// startLookupd starts the nsqlookupd role: it answers lookups, and stock nsqds register there. It
// then starts gossip and the catalog group, which therefore stop before the lookup ports do.
func (s *Server) startLookupd() {
	tcp := lookupd.New(lookupd.Options{Log: s.log, Guarded: s.opts.hasLogins(), Daemon: lookupd.Daemon{
		BroadcastAddress: s.opts.BroadcastAddress, Hostname: s.host, Version: cli.StockVersion,
		TCPPort: portOf(s.listeners.lookupTCP), HTTPPort: portOf(s.listeners.lookupHTTP),
	}}, s.registry)
	if l := s.listeners.lookupTCP; l != nil {
		s.life.serve("lookupd TCP", func() error { return tcp.Serve(l) })
	}
	s.life.onStop("lookupd TCP", func() { tcp.Stop(0) })
	done := make(chan struct{})
	s.lookupdAPI = s.lookupAPI(done)
	s.connectAPIs() // the admin API can now pass requests to the nsqd and lookupd handlers
	s.serveHTTP("lookupd HTTPS", s.listeners.lookupHTTPS, s.withMeshAPI(s.lookupdAPI, admin.APIPort{Lookupd: true}), s.tls.clients)
	s.serveHTTP("lookupd HTTP", s.listeners.lookupHTTP, s.plainLookupd(), nil)
	s.life.onStop("watchers", func() { close(done) })
	s.join() // late, so that it stops early and other nodes stop sending clients here
	s.runRaft()
}

// lookupAPI returns the HTTP API of the lookupd role. Watch requests end when done is closed.
func (s *Server) lookupAPI(done <-chan struct{}) http.Handler {
	o := httpapi.LookupdOptions{
		Directory: s.registry, Metadata: s.node.Lookup(), Weaknesses: s.securityMonitor.weaknesses, Events: s.events(),
		Node: s.node, Version: cli.StockVersion, HTTPSPort: portOf(s.listeners.lookupHTTPS), Done: done, Gate: s.gate, Log: s.log,
		External: s.external, Synced: s.lookupsOpen,
		NotReady: s.notReady, TLSRequired: s.opts.TLSRequired == TLSRequiredEverywhere,
	}
	if s.mesh != nil {
		o.Raft = catalogGroup{s.raft, s.registry}
		o.Mesh = members{s.mesh, s.registry, s.node}
	}
	return httpapi.NewLookupd(o)
}

// meshMembers returns the members in GET /mesh, of which there are none without gossip.
func (s *Server) meshMembers() []api.Member {
	if s.mesh == nil {
		return nil
	}
	return httpapi.MeshMembers(members{s.mesh, s.registry, s.node})
}

// members adapts gossip and the registry for GET /mesh.
type members struct {
	mesh     *gossip.Mesh
	registry *registry.Registry
	node     *node.Node
}

func (m members) Members() (all []api.Member, isolated bool) {
	return m.node.Members(), m.mesh.Stats().Isolated
}

// Registry returns a hash of this node's whole registry, and the status of each node's part of it, for GET /mesh.
func (m members) Registry() (uint64, []registry.DocumentStatus) {
	return m.registry.Hash(), m.registry.Documents()
}

func (m members) RegistryHash(ctx context.Context, id string) (uint64, error) {
	return m.node.RegistryHash(ctx, id)
}

// Forget makes the mesh forget a member that is gone for good.
func (m members) Forget(id string) error {
	err := m.mesh.Forget(id)
	if errors.Is(err, gossip.ErrAlive) {
		return httpapi.ErrNodeAlive
	}
	return err
}
