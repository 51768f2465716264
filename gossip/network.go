package gossip

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
)

// SystemNetwork is the network of the operating system.
type SystemNetwork struct{}

func (SystemNetwork) ListenPacket(address string) (net.PacketConn, error) {
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		return nil, err
	}
	if udp, ok := conn.(*net.UDPConn); ok {
		_ = udp.SetReadBuffer(2 << 20) // a burst of gossip must not overflow; less than asked for is fine
	}
	return conn, nil
}

func (SystemNetwork) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (SystemNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", address)
}

func bestIP(ips []netip.Addr) netip.Addr {
	return slices.MaxFunc(ips, func(a, b netip.Addr) int { return cmp.Compare(rankIP(a), rankIP(b)) })
}

// interfaceIPs returns the addresses of this host, the loopback at least.
func interfaceIPs() []netip.Addr {
	ips := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && rankIP(prefix.Addr()) > 0 {
			ips = append(ips, prefix.Addr())
		}
	}
	return ips
}

// sourceIP is the address from which this host reaches another one, by its routes. Nothing is sent. It is invalid if there
// is no route, or one within the host alone.
func sourceIP(to netip.AddrPort) netip.Addr {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = conn.Close() }()
	local, _ := netip.ParseAddrPort(conn.LocalAddr().String())
	if ip := local.Addr().Unmap(); ip.IsGlobalUnicast() && !ip.IsLoopback() {
		return ip
	}
	return netip.Addr{}
}

// defaultRouteAddr is a reserved address (RFC 5737) that is used to find the default route.
var defaultRouteAddr = netip.MustParseAddrPort("192.0.2.1:9")

// dockerBridge is the same on every host with Docker, so nobody reaches another host by it.
var dockerBridge = netip.MustParsePrefix("172.17.0.0/16")

// rankIP ranks an address by how likely other nodes reach this host by it. Higher is better, and 0 is unreachable.
func rankIP(ip netip.Addr) int {
	switch {
	case ip.IsLoopback() || !ip.IsGlobalUnicast():
		return 0
	case dockerBridge.Contains(ip):
		return 1
	case ip.Is4() && ip.IsPrivate():
		return 5
	case ip.Is4():
		return 4
	case ip.IsPrivate():
		return 3
	}
	return 2
}
