package server

import (
	"net"
	"strconv"
	"sync"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// alsoOnLoopback extends a listener on one address of this host to 127.0.0.1, where commands look for a node by default.
// If another program has that port, the listener stays as it is.
func alsoOnLoopback(network gossip.Network, l net.Listener) net.Listener {
	ip := ipOf(l.Addr())
	isIPv4Loopback := ip.To4() != nil && ip.IsLoopback() // a node on 127.0.0.2 must leave 127.0.0.1 to its neighbour
	if ip == nil || ip.IsUnspecified() || isIPv4Loopback {
		return l
	}
	local, err := listenAt(network, net.JoinHostPort(loopbackHost, strconv.Itoa(portOf(l))), true)
	if err != nil {
		return l
	}
	both := &listenerPair{Listener: l, local: local, accepted: make(chan acceptResult), closed: make(chan struct{})}
	go both.acceptFrom(l)
	go both.acceptFrom(local)
	return both
}

// listenerPair accepts the connections of two listeners, and has the address of the first.
type listenerPair struct {
	net.Listener

	// local listens on the same port of 127.0.0.1.
	local net.Listener

	// accepted hands the results of both listeners to Accept.
	accepted chan acceptResult

	closed  chan struct{}
	closing sync.Once
}

type acceptResult struct {
	conn net.Conn
	err  error
}

// acceptFrom passes connections and errors on to Accept, whose caller decides whether to go on after an error.
func (p *listenerPair) acceptFrom(l net.Listener) {
	for {
		conn, err := l.Accept()
		select {
		case p.accepted <- acceptResult{conn, err}:
		case <-p.closed:
			if err == nil {
				conn.Close()
			}
			return
		}
	}
}

// Accept implements net.Listener.
func (p *listenerPair) Accept() (net.Conn, error) {
	select {
	case next := <-p.accepted:
		return next.conn, next.err
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (p *listenerPair) Close() error {
	p.closing.Do(func() { close(p.closed) })
	p.local.Close()
	return p.Listener.Close()
}
