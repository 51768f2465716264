// Package trust keeps strangers from the ports that ask for no login. Such a port serves its own host and the networks of
// --trusted-network. The check is on the peer's address, and is made once, before a server sees the connection.
package trust

import (
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Options configures a Filter.
type Options struct {
	// Networks are the values of --trusted-network.
	Networks []string

	// Names are those under which this host's own programs may call it, with or without a port.
	Names []string

	// HostIPs returns the addresses of this host. If it is nil, those are read from its interfaces.
	HostIPs func() []netip.Addr

	// Refused is called for each refusal, from any goroutine. It may be nil.
	Refused func(peer netip.Addr)

	Log *slog.Logger
}

// Filter admits this host and the trusted networks.
type Filter struct {
	opts    Options
	trusted Networks

	// explaining has a token for each refused connection that is still open.
	explaining chan struct{}

	logLimit loglimit.Limiter

	// mu guards the rest.
	mu       sync.Mutex
	refusals map[access.Refused]uint64
	hostIPs  []netip.Addr
	readAt   time.Time
}

// NewFilter returns a Filter, or an error for a network that it cannot parse.
func NewFilter(o Options) (*Filter, error) {
	trusted, err := ParseNetworks(o.Networks)
	if err != nil {
		return nil, fmt.Errorf("--trusted-network %w", err)
	}
	if o.HostIPs == nil {
		o.HostIPs = HostIPs
	}
	return &Filter{opts: o, trusted: trusted, explaining: make(chan struct{}, maxExplaining), refusals: map[access.Refused]uint64{}}, nil
}

// admits reports whether peer is trusted, or is this host. local is this end of the connection, if there is one.
func (f *Filter) admits(peer, local netip.Addr) bool {
	if !peer.IsValid() || peer.IsUnspecified() {
		return false
	}
	return peer.IsLoopback() || peer == local || f.trusted.Contains(peer) || f.isOfHost(peer)
}

// hostIPsLast is how long the addresses of this host are kept. They change, as on a laptop, and reading them for each
// stranger would make a flood costly.
const hostIPsLast = 2 * time.Second

// isOfHost reports whether one of this host's interfaces has an address. A link-local one does not count, because a
// neighbour on another link may have the same.
func (f *Filter) isOfHost(ip netip.Addr) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.readAt) > hostIPsLast {
		f.hostIPs, f.readAt = f.opts.HostIPs(), time.Now()
	}
	return !ip.IsLinkLocalUnicast() && slices.Contains(f.hostIPs, ip)
}

// HostIPs returns the addresses of this host's interfaces, or nil if they cannot be read.
func HostIPs() (ips []netip.Addr) {
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			ips = append(ips, prefix.Addr())
		}
	}
	return ips
}

// ipOf returns the IP of a TCP or UDP address. For any other it returns the zero value, which is never admitted.
func ipOf(a net.Addr) netip.Addr {
	if a, ok := a.(interface{ AddrPort() netip.AddrPort }); ok {
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// notTrusted returns what a refused peer is told.
func notTrusted(peer netip.Addr) string {
	return plainIP(peer).String() + " is not trusted: add its network to the node's trusted_networks (--trusted-network), or require logins"
}

// record counts a refusal, and logs one a minute for each peer.
func (f *Filter) record(door access.Door, peer netip.Addr, why string) {
	peer = plainIP(peer)
	f.mu.Lock()
	f.refusals[access.Refused{Door: door, Right: "network"}]++
	f.mu.Unlock()
	if f.opts.Refused != nil {
		f.opts.Refused(peer)
	}
	if suppressed, ok := f.logLimit.Allow(peer.String()); ok {
		f.opts.Log.Warn("access refused", "door", door, "from", peer, "err", why, "suppressed", suppressed, "right", "network")
	}
}

// Refusals returns the number of refusals at each door since the start.
func (f *Filter) Refusals() map[access.Refused]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.refusals)
}
