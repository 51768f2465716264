package server

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/trust"
	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
)

// A port either demands a login, or admits only this host and the trusted networks.

// demandsLogin reports whether strangers need a secret for everything at a port but lookups and health checks. port is
// its option without "-address". One that is not listed here is closed to them.
func (o *Options) demandsLogin(port string) bool {
	certified := o.TLSClientAuthPolicy == "require-verify"
	switch port {
	case "tcp":
		return o.AuthClients || certified || len(o.AuthHTTPAddresses) > 0
	case "http", "lookup-http":
		return o.AuthClients
	case "https", "lookup-https":
		return o.AuthClients || certified
	case "admin-http":
		return o.AuthFile != ""
	case "gossip", "cluster": // a certificate guards only the links
		return o.requiresKey()
	}
	return false
}

// openFilter creates the filter for the ports without a login.
func (s *Server) openFilter() (err error) {
	o := s.opts
	hostIPs := trust.HostIPs
	if s.isIsolated { // the addresses of the real host mean nothing there
		hostIPs = func() []netip.Addr { return nil }
	}
	s.filter, err = trust.NewFilter(trust.Options{
		Networks: o.TrustedNetworks, HostIPs: hostIPs, Log: s.log,
		Names:   append([]string{s.host, o.BroadcastAddress, o.HTTPAddress, o.LookupHTTPAddress, o.AdminHTTPAddress}, o.ExternalAddresses...),
		Refused: func(peer netip.Addr) { s.lockouts.add(api.Lockout{Cause: api.LockoutNetwork, Host: peer.String()}) },
	})
	return err
}

// meshNetwork returns the sockets for gossip and links.
func (s *Server) meshNetwork() gossip.Network {
	if s.opts.demandsLogin("gossip") {
		return s.network
	}
	return s.filter.Mesh(s.network)
}

// isClosed reports whether other hosts reach a port, only to be refused unless their network is trusted.
func (o *Options) isClosed(p port) bool {
	_, _, err := net.SplitHostPort(p.address)
	return err == nil && !trust.IsLocal(p.address) && !o.demandsLogin(p.name)
}

// ShutsOutOtherHosts reports whether clients on other hosts reach a port of nsqd that refuses them all, because it has no
// login and the options name no trusted networks.
func (o *Options) ShutsOutOtherHosts() bool {
	s := o.dryRunServer()
	_ = s.prepare() // certificates and the folder of secrets decide on ports and logins; Check reports the errors
	return len(s.opts.TrustedNetworks) == 0 && slices.ContainsFunc(s.ports(new(listeners)), func(p port) bool {
		return (p.name == "tcp" || p.name == "http" || p.name == "https") && s.opts.isClosed(p)
	})
}

// checkTrust returns an error if the node is evidently meant for other hosts, and would refuse them all. That stops a
// rolling upgrade at its first node. Safety does not depend on it.
func (s *Server) checkTrust() error {
	if len(s.opts.TrustedNetworks) > 0 {
		return nil
	}
	if sign := s.signOfOtherHosts(); sign != "" {
		return trust.Unsaid(sign)
	}
	return nil
}

// signOfOtherHosts says what shows that other hosts are meant to use a port without a login, or returns "".
func (s *Server) signOfOtherHosts() string {
	o := s.opts
	ports := s.ports(new(listeners))
	if o.GossipAddress != "" {
		ports = append(ports, port{name: "gossip", address: o.GossipAddress}, port{name: "cluster", address: o.ClusterAddress})
	}
	closed := map[string]bool{}
	for _, p := range ports {
		if !o.isClosed(p) {
			continue
		}
		if option := p.name + "-address"; slices.Contains(o.Given, option) || hostOf(p.address) != "" {
			return fmt.Sprintf("this node has --%s=%s", option, p.address)
		}
		closed[p.name] = true
	}
	elsewhere := func(addresses ...string) bool {
		return slices.ContainsFunc(addresses, func(a string) bool { return a != "" && !trust.IsLocal(a) })
	}
	toClients := closed["tcp"] || closed["http"]
	hasBroadcastAddress := o.BroadcastAddress != s.host || slices.Contains(o.Given, "broadcast-address")
	switch {
	case !toClients && !closed["gossip"]:
	case s.hasSeeds() && elsewhere(o.GossipSeeds...):
		return "this node has seeds"
	case elsewhere(o.GossipAdvertise, o.ClusterAdvertise):
		return "this node tells other nodes its address"
	case !toClients:
	case hasBroadcastAddress && elsewhere(o.BroadcastAddress), elsewhere(o.ExternalAddresses...):
		return "this node tells clients its address"
	case o.NamedNsqd, elsewhere(o.LookupdTCPAddresses...), s.hasDataOfNsqd():
		return "this node takes the place of an nsqd"
	}
	return ""
}

// hasDataOfNsqd reports whether only a stock nsqd has used the data directory so far. Somebody is then at hand to read a
// refusal. The data of an earlier release is no such sign, because its upgrade may come with an unattended reboot.
func (s *Server) hasDataOfNsqd() bool {
	names, _ := files.On(s.volume).Names(s.opts.DataPath) // the start reports a directory that cannot be read
	isOurs := func(name string) bool { return strings.HasPrefix(name, "nsqmesh.") }
	return slices.Contains(names, "nsqd.dat") && !slices.ContainsFunc(names, isOurs)
}
