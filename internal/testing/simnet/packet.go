package simnet

import (
	"net"
	"net/netip"
	"os"
	"time"
)

const packetQueue = 4096

type packet struct {
	data []byte
	from net.Addr
}

type packetConn struct {
	waiter
	host   *Host
	port   int
	queue  []packet
	readBy deadline
	closed bool
}

func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	c.L.Lock()
	defer c.L.Unlock()
	for {
		switch {
		case c.closed:
			return 0, nil, net.ErrClosed
		case c.readBy.passed():
			return 0, nil, os.ErrDeadlineExceeded
		case len(c.queue) > 0:
			p := c.queue[0]
			c.queue = c.queue[1:]
			return copy(b, p.data), p.from, nil
		}
		c.Wait()
	}
}

func (c *packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	a, err := netip.ParseAddrPort(to.String())
	if err != nil {
		return 0, err
	}
	c.L.Lock()
	defer c.L.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	c.host.traffic.Packets++
	c.host.traffic.PacketBytes += uint64(len(b))
	n := c.host.net
	target := n.hosts[a.Addr().Unmap().String()]
	if target == nil || n.loses(c.host, target) || n.blocked(c.host, target) {
		return len(b), nil
	}
	p := packet{data: append([]byte(nil), b...), from: c.LocalAddr()}
	jitter := time.Duration(n.generator(c.host, target).Int64N(int64(n.latency/2) + 1))
	time.AfterFunc(n.latency+jitter, func() { target.deliver(int(a.Port()), p) })
	return len(b), nil
}

func (h *Host) deliver(port int, p packet) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if c := h.sockets[port]; c != nil && !h.silent() && len(c.queue) < packetQueue {
		c.queue = append(c.queue, p)
		c.Broadcast()
	}
}

func (c *packetConn) Close() error {
	c.L.Lock()
	defer c.L.Unlock()
	return c.close()
}

func (c *packetConn) close() error {
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	delete(c.host.sockets, c.port)
	c.Broadcast()
	return nil
}

func (c *packetConn) LocalAddr() net.Addr {
	return net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(c.host.ip), uint16(c.port)))
}

func (c *packetConn) SetDeadline(t time.Time) error      { return c.SetReadDeadline(t) }
func (c *packetConn) SetReadDeadline(t time.Time) error  { return c.readBy.set(t, &c.waiter) }
func (c *packetConn) SetWriteDeadline(t time.Time) error { return nil } // a write never waits
