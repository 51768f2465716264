package nsqd

import (
	"io"
	"net"
)

// belowTLS is the connection as the TLS layer sees it.
type belowTLS struct {
	net.Conn
	in      io.Reader
	records *writeBuffer // nil during the handshake, whose writes are not buffered
}

func (b *belowTLS) Read(p []byte) (int, error) { return b.in.Read(p) }

// Write buffers TLS records until the next flush, except during the handshake.
func (b *belowTLS) Write(p []byte) (int, error) {
	if b.records == nil {
		return b.Conn.Write(p)
	}
	return b.records.Write(p)
}
