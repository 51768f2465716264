package nsqd

import (
	"io"
	"net"
)

// belowTLS is the connection as the TLS layer sees it.
type belowTLS struct {
	net.Conn

	// in replaces Conn for reads. During the handshake it begins with the input that was already
	// buffered, and afterwards it reads through the bareReader.
	in io.Reader

	// records collects the TLS records of one flush. It is nil during the handshake, whose writes
	// must leave at once.
	records *writeBuffer
}

func (b *belowTLS) Read(p []byte) (int, error) { return b.in.Read(p) }

// Write buffers TLS records until the next flush, except during the handshake.
func (b *belowTLS) Write(p []byte) (int, error) {
	if b.records == nil {
		return b.Conn.Write(p)
	}
	return b.records.Write(p)
}
