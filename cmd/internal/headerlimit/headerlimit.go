// Package headerlimit limits the number of lines in the headers of HTTP/1 requests.
//
// net/http limits only their bytes, and needs about a megabyte for 64 KiB of very short lines. No handler can prevent
// that, because a client need not end its header. So the lines are counted in the connection, above TLS.
package headerlimit

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// maxLines is far above what browsers and proxies send. A header may exceed it within its last read, of 4 KiB.
const maxLines = 256

var errTooManyLines = errors.New("the header has too many lines")

// Serve is like server.Serve or, if server has a TLSConfig, like server.ServeTLS. A request with too many lines gets
// status 400. The server's ConnContext, ConnState, ErrorLog and ReadHeaderTimeout must be set.
func Serve(server *http.Server, l net.Listener) error {
	opened, changed := server.ConnContext, server.ConnState
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return opened(ctx, connOf(c).Conn) }
	server.ConnState = func(c net.Conn, state http.ConnState) {
		// A connection becomes active once its header has been read.
		connOf(c).inHeader.Store(state == http.StateNew || state == http.StateIdle)
		connOf(c).lines.Store(0)
		changed(connOf(c).Conn, state)
	}
	if config := server.TLSConfig.Clone(); config != nil {
		config.NextProtos = []string{"http/1.1"}
		l = tls.NewListener(l, config)
	}
	return server.Serve(listener{l, server})
}

type listener struct {
	net.Listener
	server *http.Server
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if secure, ok := c.(*tls.Conn); ok {
		return &secureConn{conn: conn{Conn: c}, tls: secure, server: l.server}, nil
	}
	return &conn{Conn: c}, nil
}

// conn counts the lines that are read while the server waits for a header.
type conn struct {
	net.Conn
	inHeader atomic.Bool
	lines    atomic.Int64
}

func connOf(c net.Conn) *conn {
	if secure, ok := c.(*secureConn); ok {
		return &secure.conn
	}
	return c.(*conn)
}

// Read checks the lines of earlier reads only. Those of the last one may belong to the body.
func (c *conn) Read(b []byte) (int, error) {
	if !c.inHeader.Load() {
		return c.Conn.Read(b)
	}
	if c.lines.Load() > maxLines {
		return 0, errTooManyLines
	}
	n, err := c.Conn.Read(b)
	c.lines.Add(int64(bytes.Count(b[:n], []byte("\n"))))
	return n, err
}

// CloseWrite lets a refused client read its answer before the connection is reset.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// CloseRead lets a hijacked connection answer its last commands at a stop.
func (c *conn) CloseRead() error {
	if half, ok := c.Conn.(interface{ CloseRead() error }); ok {
		return half.CloseRead()
	}
	return errors.ErrUnsupported
}

type secureConn struct {
	conn
	tls    *tls.Conn
	server *http.Server
}

// answerWithoutTLS has the status and words of a node without logins, where net/http answers.
const answerWithoutTLS = "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"

// ConnectionState makes the handshake. net/http calls it once, before it reads.
func (c *secureConn) ConnectionState() tls.ConnectionState {
	if err := c.handshake(); err != nil {
		c.server.ErrorLog.Printf("http: TLS handshake error from %s: %v", c.RemoteAddr(), err)
		_ = c.Close()
	}
	return c.tls.ConnectionState()
}

func (c *secureConn) handshake() error {
	_ = c.SetDeadline(time.Now().Add(c.server.ReadHeaderTimeout)) // if these fail, so does the next read
	defer func() { _ = c.SetDeadline(time.Time{}) }()
	err := c.tls.HandshakeContext(context.Background())
	if !beganWithText(err) {
		return err
	}
	_, _ = io.WriteString(c.tls.NetConn(), answerWithoutTLS)
	return errors.New("client sent an HTTP request to an HTTPS server")
}

// beganWithText reports whether a handshake has failed because the client's first byte was a capital letter, as that
// of every HTTP method is. In TLS that byte is the type of a record, and all of those are control characters.
func beganWithText(err error) bool {
	bad, isBadRecord := errors.AsType[tls.RecordHeaderError](err)
	isFirst, recordType := bad.Conn != nil, bad.RecordHeader[0]
	return isBadRecord && isFirst && 'A' <= recordType && recordType <= 'Z'
}

// Servers find these methods by type assertion.
var _ interface {
	CloseRead() error
	CloseWrite() error
} = (*conn)(nil)
