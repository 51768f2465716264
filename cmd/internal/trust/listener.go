package trust

import (
	"crypto/tls"
	"io"
	"net"
	"time"
)

const (
	// maxExplaining limits the refused connections that stay open for their answer, and so the file descriptors that
	// strangers can hold.
	maxExplaining = 16

	// explainTimeout is how long such a connection may take to speak, and then again to read the answer.
	explainTimeout = time.Second

	// handshakePause keeps the place of a refused TLS connection taken, which limits the handshakes that strangers get.
	handshakePause = 200 * time.Millisecond

	// maxDiscarded is above the largest publish that a node takes by default.
	maxDiscarded = 8 << 20
)

// Listener returns a listener that accepts only this host and the trusted networks, and tells the others why. Admitted
// connections are not wrapped. A Unix socket, which only this host reaches, and a nil l are returned as they are.
func (f *Filter) Listener(l net.Listener, p Protocol) net.Listener {
	if l == nil || l.Addr().Network() == "unix" {
		return l
	}
	return &Listener{l, f, p}
}

// Listener is a listener behind a Filter.
type Listener struct {
	net.Listener
	filter   *Filter
	protocol Protocol
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || l.filter.admits(ipOf(c.RemoteAddr()), ipOf(c.LocalAddr())) {
			return c, err
		}
		l.refuse(c)
	}
}

// refuse answers a stranger and hangs up. It does not wait for her.
func (l *Listener) refuse(c net.Conn) {
	peer := ipOf(c.RemoteAddr())
	why := notTrusted(peer)
	l.filter.record(l.protocol.door, peer, why)
	select {
	case l.filter.explaining <- struct{}{}:
		go func() {
			l.explain(c, why)
			<-l.filter.explaining
		}()
	default:
		if l.protocol.tls == nil {
			_, _ = c.Write(l.protocol.refusal(why, nil)) // fits into the socket buffer, so it does not block
		}
		_ = c.Close()
	}
}

// explain sends the refusal so that the client can read it. Some clients of HTTP ignore an answer that comes before their
// request, and a close with unread input resets the connection, which can destroy the answer.
func (l *Listener) explain(c net.Conn, why string) {
	if config := l.protocol.tls; config != nil {
		defer time.Sleep(handshakePause)
		c = tls.Server(c, config)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(explainTimeout)) // whatever fails here, the connection ends
	first := make([]byte, 1)
	n, _ := c.Read(first)
	_ = c.SetDeadline(time.Now().Add(explainTimeout))
	if _, err := c.Write(l.protocol.refusal(why, first[:n])); err != nil {
		return
	}
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_, _ = io.CopyN(io.Discard, c, maxDiscarded)
}
