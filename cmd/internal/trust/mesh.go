package trust

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// Mesh returns sockets for gossip and links that exchange nothing with strangers. They also check what goes out, because
// a member or a forged datagram can name any address as a member's. inner may be nil, for the operating system's.
func (f *Filter) Mesh(inner gossip.Network) gossip.Network {
	if inner == nil {
		inner = gossip.SystemNetwork{}
	}
	return network{inner, f}
}

type network struct {
	inner  gossip.Network
	filter *Filter
}

// Listen implements gossip.Network.
func (n network) Listen(address string) (net.Listener, error) {
	l, err := n.inner.Listen(address)
	if err != nil {
		return nil, err
	}
	return n.filter.Listener(l, mesh), nil
}

// ListenPacket implements gossip.Network.
func (n network) ListenPacket(address string) (net.PacketConn, error) {
	c, err := n.inner.ListenPacket(address)
	if err != nil {
		return nil, err
	}
	return packetConn{c, n.filter, ipOf(c.LocalAddr())}, nil
}

// Dial implements gossip.Network. Members and seeds have IP addresses by the time that they are dialled.
func (n network) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	if err := n.filter.checkTarget(to.Addr().Unmap(), netip.Addr{}); err != nil {
		return nil, err
	}
	return n.inner.Dial(ctx, address)
}

// checkTarget returns an error unless this node may send to an address. The unspecified one leads to this host.
func (f *Filter) checkTarget(to, local netip.Addr) error {
	if to.IsUnspecified() || f.admits(to, local) {
		return nil
	}
	return errors.New(plainIP(to).String() + " is not in this node's trusted_networks (--trusted-network), and no gossip key is required")
}

type packetConn struct {
	net.PacketConn
	filter *Filter
	local  netip.Addr
}

// ReadFrom drops the datagrams of strangers. They get no answer, because their sender may be forged.
func (c packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		n, from, err := c.PacketConn.ReadFrom(b)
		if err != nil || c.filter.admits(ipOf(from), c.local) {
			return n, from, err
		}
		c.filter.record(mesh.door, ipOf(from), notTrusted(ipOf(from)))
	}
}

// WriteTo implements net.PacketConn.
func (c packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	if err := c.filter.checkTarget(ipOf(to), c.local); err != nil {
		return 0, err
	}
	return c.PacketConn.WriteTo(b, to)
}
