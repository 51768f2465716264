package server

import (
	"net/netip"
	"slices"

	"github.com/nsqmesh/nsqmesh/cmd/internal/trust"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// linkVitals returns the part of GET /vitals that explains trouble with the mesh: the members that
// this node fails to dial, missing or refusing seeds, and an advertised IP that the host has lost.
func (s *Server) linkVitals() *api.Links {
	links := &api.Links{
		Failing: s.mesh.FailingLinks(), Addresses: map[string]string{},
		NoSeeds: !s.hasSeeds(), RefusedBy: s.mesh.SeedRefusal(), Joining: s.hasOthers && s.mesh.Arrived() != nil,
		LostAddress: lostIP(s.mesh.LinkAddr(), s.ipsAtStart, trust.HostIPs()),
	}
	for _, id := range links.Failing {
		member, _ := s.mesh.Member(id)
		links.Addresses[id] = member.LinkAddr
	}
	return links
}

// lostIP returns the IP of an advertised address if the host had it before and lacks it now, and
// otherwise "". Behind NAT, the host has never had it.
func lostIP(advertised string, before, now []netip.Addr) string {
	addr, err := netip.ParseAddrPort(advertised)
	if err != nil || now == nil || !slices.Contains(before, addr.Addr()) || slices.Contains(now, addr.Addr()) {
		return ""
	}
	return addr.Addr().String()
}
