package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// The members of a mesh trust each other with all messages. So a node that checks its clients must not let just anybody join.

const membersFile = "nsqmesh.members"

// guardsClients reports whether clients of the TCP protocol must prove who they are.
func (o *Options) guardsClients() bool {
	return o.TLSClientAuthPolicy != "" || len(o.AuthHTTPAddresses) > 0 || o.AuthClients
}

// hasLogins reports whether any port requires a login, if only that of the web UI.
func (o *Options) hasLogins() bool { return o.guardsClients() || o.AuthFile != "" }

// admitsStrangers reports whether anybody whom the mesh ports admit can join, because a link needs
// neither a gossip key nor a certificate. Having a key does not close them: a step makes it optional.
func (o *Options) admitsStrangers() bool { return !o.requiresKey() && o.ClusterTLSCert == "" }

func (o *Options) requiresKey() bool { return o.GossipKeyFile != "" && o.GossipKeyStep == "" }

// checkKeyStep returns an error if --gossip-key-step is unknown, or does not fit the other options.
// The node checks that, and not the command, so that it also holds for an embedded node.
func (o *Options) checkKeyStep() error {
	switch step := gossip.KeyStep(o.GossipKeyStep); {
	case step == "":
	case step != gossip.KeyAccepted && step != gossip.KeyUsed:
		return fmt.Errorf("--gossip-key-step must be accept or use, not %q: leave it out to require the key", step)
	case o.GossipKeyFile == "":
		return errors.New("--gossip-key-step needs --gossip-key-file")
	case o.AuthFile != "":
		return errors.New("--gossip-key-step does not go with --auth-file, because it admits nodes without the key: " +
			"add users after the last step, or restart all nodes together with the key and no step")
	}
	return nil
}

// meshIsOpen reports whether the node authenticates its clients but not other nodes.
func (o *Options) meshIsOpen() bool {
	return o.guardsClients() && o.GossipAddress != "" && o.admitsStrangers()
}

// standsAlone reports whether nothing suggests that the node is meant to be part of a mesh, as when it replaces a stock nsqd.
func (o *Options) standsAlone(disk files.System) bool {
	d := Defaults()
	given := o.MeshGiven || len(o.GossipSeeds) > 0 || o.RaftExpect > 0 || o.GossipKeyFile != "" || o.ClusterTLSCert != ""
	hasDefaults := slices.Equal(
		[]string{o.GossipAddress, o.GossipAdvertise, o.GossipProfile, o.ClusterName, o.ClusterAddress, o.ClusterAdvertise},
		[]string{d.GossipAddress, d.GossipAdvertise, d.GossipProfile, d.ClusterName, d.ClusterAddress, d.ClusterAdvertise})
	_, err := files.On(disk).Stat(filepath.Join(cmp.Or(o.DataPath, "."), membersFile)) // written when the first other node joins
	hadMembers := err == nil
	return !given && hasDefaults && !hadMembers
}

const howToGuardMesh = "create a key with nsqmesh keyring generate, and give it to all nodes with --gossip-key-file"

// Exposure returns a warning if the node authenticates its clients but not other nodes, and otherwise "". exposed
// reports whether anybody can therefore join the mesh and read its messages.
func (o *Options) Exposure() (text string, exposed bool) { return o.exposureOn(nil) }

// exposureOn returns a warning if the node authenticates clients but not other nodes, and whether strangers can
// therefore join. They cannot join a standalone node, whose mesh ports are bound to loopback.
func (o *Options) exposureOn(disk files.System) (text string, exposed bool) {
	const open = "clients are checked but nodes are not: anybody on this host or in a trusted network can join and read all messages; "
	switch {
	case !o.meshIsOpen():
		return "", false
	case o.GossipKeyStep != "":
		return open + "finish the steps of --gossip-key-step", true
	case o.standsAlone(disk):
		return "clients are checked and there is no gossip key, so the node listens for other nodes on loopback only; to form a mesh, " + howToGuardMesh, false
	}
	return open + howToGuardMesh, true
}

// guardMesh warns if the node authenticates clients but not other nodes, and sets s.exposure and
// s.standalone. On a standalone node it moves the default lookup, admin and mesh addresses to nsqd's
// host, so that the node is no more exposed than the nsqd that it replaces. It never fails.
func (s *Server) guardMesh() error {
	o := s.opts
	warning, exposed := o.exposureOn(s.volume)
	if warning != "" {
		s.log.Warn(warning)
	}
	if exposed {
		s.exposure = warning
	}
	s.standalone = o.GossipAddress == "" || o.standsAlone(s.volume)
	if s.standalone {
		o.bindToNsqdHost()
	}
	return nil
}

// bindToNsqdHost changes the default lookup, admin and mesh addresses to the host that nsqd listens
// on, so that they expose no more than nsqd does. It opens no socket. The lookup ports take the host
// of the TCP port, because consumers need both; limitAt restricts them where the HTTP port is
// private. If clients must log in but nodes need not, the mesh ports go to loopback.
func (o *Options) bindToNsqdHost() {
	host, tcpHost := hostOf(o.HTTPAddress), hostOf(o.TCPAddress)
	if host == "" || nodehttp.IsLoopback(tcpHost) {
		host = tcpHost
	}
	optional := o.OptionalAddresses              // defaults, which may fail to bind; they stay optional on the new host
	o.OptionalAddresses = slices.Clone(optional) // do not append to the caller's slice
	for address, to := range map[*string]string{&o.LookupTCPAddress: tcpHost, &o.LookupHTTPAddress: tcpHost, &o.AdminHTTPAddress: host} {
		if slices.Contains(optional, *address) {
			*address = narrowed(*address, to)
			o.OptionalAddresses = append(o.OptionalAddresses, *address)
		}
	}
	if o.meshIsOpen() {
		host = loopbackHost
	}
	o.GossipAddress, o.ClusterAddress = narrowed(o.GossipAddress, host), narrowed(o.ClusterAddress, host)
}

const loopbackHost = "127.0.0.1"

// hostOf returns the host that an address is bound to: loopback for a Unix socket, and "" if it is off or unrestricted.
func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	switch {
	case address == "" || net.ParseIP(host).IsUnspecified():
		return ""
	case err != nil:
		return loopbackHost
	}
	return host
}

// narrowed returns address with its wildcard host, such as 0.0.0.0, replaced by host. It returns
// address unchanged if host is empty, or if address has no port or already names a host.
func narrowed(address, host string) string {
	_, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || hostOf(address) != "" {
		return address
	}
	return net.JoinHostPort(host, port)
}
