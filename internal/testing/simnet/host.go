package simnet

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// Host is a simulated machine for a node under test. Its methods ListenPacket, Listen and Dial work like those of package net, without
// the network argument.
type Host struct {
	net       *Network
	ip        string
	nextPort  int
	listeners map[int]*listener
	sockets   map[int]*packetConn

	// frozen and off both make the host silent. A frozen host still accepts connections.
	frozen bool
	off    bool

	// dead is set for good by a crash or a loss of power. Network.Host then creates a successor.
	dead bool

	traffic Traffic
}

// Traffic counts the packets and bytes that a host has sent.
type Traffic struct{ Packets, PacketBytes, StreamBytes uint64 }

// Traffic returns the counters.
func (h *Host) Traffic() Traffic {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return h.traffic
}

func (h *Host) silent() bool { return h.frozen || h.off }

// Crash ends all processes of the host: sockets are closed, peers get resets, dials are refused.
func (h *Host) Crash() { h.end(false) }

// PowerOff ends all processes and stops the machine: peers get no resets and no answers until PowerOn.
func (h *Host) PowerOff() { h.end(true) }

// PowerOn lets the machine answer again. Its processes are gone, so it refuses connections.
func (h *Host) PowerOn() { h.net.change(func() { h.off = false }) }

// Freeze stops the host's processes: connections to it can be made, but it sends nothing until Thaw.
func (h *Host) Freeze() { h.net.change(func() { h.frozen = true }) }

// Thaw lets a frozen host go on.
func (h *Host) Thaw() { h.net.change(func() { h.frozen = false }) }

// end closes all sockets of the host, as a crash does. With off, the machine also stops answering.
func (h *Host) end(off bool) {
	h.net.change(func() {
		h.off, h.dead = off, true
		for _, l := range h.listeners {
			_ = l.close()
		}
		for _, c := range h.sockets {
			_ = c.close()
		}
		for half := range h.net.eachHalf {
			if half.from == h || half.to == h {
				half.reset(h)
			}
		}
	})
}

// ListenPacket opens a packet socket. As for Listen, the address is ip:port; the IP may be unspecified and the port 0.
func (h *Host) ListenPacket(address string) (net.PacketConn, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	port, err := h.port(address, func(p int) bool { return h.sockets[p] != nil })
	if err != nil {
		return nil, err
	}
	c := &packetConn{host: h, port: port}
	c.L = &h.net.mu
	h.sockets[port] = c
	return c, nil
}

func (h *Host) Listen(address string) (net.Listener, error) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	port, err := h.port(address, func(p int) bool { return h.listeners[p] != nil })
	if err != nil {
		return nil, err
	}
	l := &listener{host: h, port: port, backlog: make(chan *conn, backlog), done: make(chan struct{})}
	h.listeners[port] = l
	return l, nil
}

// port picks the port of an address. The network's lock is held.
func (h *Host) port(address string, taken func(int) bool) (int, error) {
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		return 0, err
	}
	if h.dead {
		return 0, syscall.ENETDOWN
	}
	port := int(a.Port())
	for port == 0 || (a.Port() == 0 && taken(port)) { // port 0 asks for any free one
		h.nextPort++
		port = h.nextPort
	}
	if taken(port) {
		return 0, fmt.Errorf("listen on %s: %w", address, syscall.EADDRINUSE)
	}
	return port, nil
}

const synEvery = time.Second

// Dial connects to host:port. While the way is blocked it tries again, once a second.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	for {
		c, err := h.connect(a)
		if err != nil {
			return nil, err
		}
		if c != nil {
			return c, nil
		}
		select {
		case <-ctx.Done():
			return nil, os.ErrDeadlineExceeded
		case <-time.After(synEvery):
		}
	}
}

// connect makes one attempt. It returns neither a connection nor an error if nobody answered.
func (h *Host) connect(a netip.AddrPort) (*conn, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	to := n.hosts[a.Addr().String()]
	if to == nil || to.off || h.silent() || n.cuts[[2]*Host{h, to}] || n.cuts[[2]*Host{to, h}] || n.loses(h, to) {
		return nil, nil
	}
	latency := n.latency
	n.mu.Unlock()
	time.Sleep(2 * latency)
	n.mu.Lock()
	l := to.listeners[int(a.Port())]
	switch {
	case h.dead:
		return nil, syscall.ENETDOWN
	case l == nil:
		return nil, syscall.ECONNREFUSED
	case len(l.backlog) == backlog:
		return nil, nil
	}
	h.nextPort++
	mine, theirs := newStream(h, h.nextPort, to, l.port)
	l.backlog <- theirs
	return mine, nil
}

const backlog = 128

type listener struct {
	host    *Host
	port    int
	backlog chan *conn
	done    chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	return l.close()
}

func (l *listener) close() error {
	if l.host.listeners[l.port] != l {
		return net.ErrClosed
	}
	delete(l.host.listeners, l.port)
	close(l.done)
	return nil
}

func (l *listener) Addr() net.Addr { return tcpAddr(l.host, l.port) }

func tcpAddr(h *Host, port int) net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(h.ip), uint16(port)))
}
