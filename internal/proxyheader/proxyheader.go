// Package proxyheader recognizes the header of the PROXY protocol, which a load balancer can send before its client's
// bytes. No port accepts it, so every connection fails, and the log must say why. It does the same for clients that were
// given the wrong port (ports.go).
package proxyheader

import (
	"log/slog"
	"net"
	"syscall"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
)

// How the headers of both versions begin.
const (
	version1 = "PROXY"
	version2 = "\r\n\r\n\x00"
	length   = len(version1)
)

// Detector serves one port. Its zero value is ready for use by many goroutines.
type Detector struct{ lines loglimit.Limiter }

// Check reports whether the first bytes of a connection are those of a header. If so, it warns once a minute.
func (d *Detector) Check(log *slog.Logger, conn net.Conn, first string) bool {
	if first = first[:min(len(first), length)]; first != version1 && first != version2 {
		return false
	}
	if repeated, ok := d.lines.Allow(""); ok {
		log.Warn("connection refused for its PROXY protocol header: turn that protocol off in the load balancer",
			"address", conn.LocalAddr().String(), "client", conn.RemoteAddr().String(), "repeated", repeated)
	}
	return true
}

// Watch returns a listener that checks its connections as they are read, for protocols that a library parses.
func Watch(l net.Listener, log *slog.Logger) net.Listener { return WatchPort(l, log, 0) }

// WatchPort is like Watch, with Detector.CheckPort.
func WatchPort(l net.Listener, log *slog.Logger, port Port) net.Listener {
	return &listener{Listener: l, log: log, port: port}
}

type listener struct {
	net.Listener
	log      *slog.Logger
	port     Port
	detector Detector
}

// socket has the methods of TCP and Unix connections that servers look for, and that a wrapper must not hide.
type socket interface {
	net.Conn
	syscall.Conn
	CloseRead() error
	CloseWrite() error
}

var _, _ socket = (*net.TCPConn)(nil), (*net.UnixConn)(nil)

func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if s, ok := conn.(socket); ok {
		return &watched{socket: s, listener: l}, err
	}
	return conn, err
}

type watched struct {
	socket
	listener *listener
	first    string // up to shown bytes
	checked  bool   // no further byte can change the verdict
	unread   []byte // read ahead of the caller
}

func (c *watched) Read(b []byte) (int, error) {
	if !c.checked && len(c.unread) == 0 {
		if len(b) >= shown {
			return c.readAndCheck(b)
		}
		ahead := make([]byte, shown) // because a caller may give up after one wrong byte
		n, err := c.readAndCheck(ahead)
		if n == 0 {
			return 0, err
		}
		c.unread = ahead[:n]
	}
	if len(c.unread) > 0 {
		n := copy(b, c.unread)
		c.unread = c.unread[n:]
		return n, nil
	}
	return c.socket.Read(b)
}

func (c *watched) readAndCheck(b []byte) (int, error) {
	n, err := c.socket.Read(b)
	c.first += string(b[:min(n, shown-len(c.first))])
	l := c.listener
	c.checked = l.detector.CheckPort(l.log, c, l.port, c.first) || len(c.first) == shown
	return n, err
}
