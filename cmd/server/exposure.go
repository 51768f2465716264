package server

import (
	"cmp"
	"net"
	"path/filepath"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// The members of a mesh trust each other with all messages. So a node that checks its clients must not let just anybody join.

const membersFile = "nsqmesh.members"

// guardsClients reports whether clients of the TCP protocol must prove who they are.
func (o *Options) guardsClients() bool {
	return o.TLSClientAuthPolicy != "" || len(o.AuthHTTPAddresses) > 0 || o.AuthClients
}

// meshIsOpen reports whether the node guards its clients, but would link to any node.
func (o *Options) meshIsOpen() bool {
	return o.guardsClients() && o.GossipAddress != "" && o.GossipKeyFile == "" && o.ClusterTLSCert == ""
}

// standsAlone reports whether nothing suggests that the node is meant to be part of a mesh, as when it replaces a stock nsqd.
func (o *Options) standsAlone(disk files.System) bool {
	d := Defaults()
	given := o.MeshGiven || len(o.GossipSeeds) > 0 || o.RaftExpect > 0 || !slices.Equal(
		[]string{o.GossipAddress, o.GossipAdvertise, o.GossipProfile, o.ClusterName, o.ClusterAddress, o.ClusterAdvertise},
		[]string{d.GossipAddress, d.GossipAdvertise, d.GossipProfile, d.ClusterName, d.ClusterAddress, d.ClusterAdvertise})
	_, err := files.On(disk).Stat(filepath.Join(cmp.Or(o.DataPath, "."), membersFile)) // written when the first other node joins
	return !given && err != nil
}

const howToGuardMesh = "create a key with nsqmesh keyring generate, and give it to all nodes with --gossip-key-file"

// Exposure says how the node deals with a mesh that is less guarded than its clients. If anybody can join, exposed is true.
// The text is empty if there is nothing to say.
func (o *Options) Exposure() (text string, exposed bool) { return o.exposureOn(nil) }

func (o *Options) exposureOn(disk files.System) (text string, exposed bool) {
	switch {
	case !o.meshIsOpen():
		return "", false
	case o.standsAlone(disk):
		return "clients are checked and there is no gossip key, so the node listens for other nodes on loopback only; to form a mesh, " + howToGuardMesh, false
	}
	return "clients are checked but nodes are not: anybody who reaches the gossip port can join and read all messages; " + howToGuardMesh, true
}

// guardMesh keeps a node that stands alone to itself, and warns about any other whose mesh is open.
func (s *Server) guardMesh() error {
	o := s.opts
	switch text, exposed := o.exposureOn(s.volume); {
	case exposed:
		s.log.Warn(text)
		s.exposure = text
	case text != "":
		s.log.Warn(text)
		o.GossipAddress, o.ClusterAddress = onLoopback(o.GossipAddress), onLoopback(o.ClusterAddress)
	}
	return nil
}

func onLoopback(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort("127.0.0.1", port)
}
