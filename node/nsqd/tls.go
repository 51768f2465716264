package nsqd

import (
	"crypto/tls"
	"net"
	"os"
)

// recordReader reads all TLS records that have arrived. tls.Conn returns one at a time and clients write one for each command, so every
// publish would wait for an fsync of its own.
type recordReader struct {
	conn  *tls.Conn
	below *belowTLS
}

func (r *recordReader) Read(p []byte) (int, error) {
	n, err := r.conn.Read(p)
	if err != nil {
		return n, err
	}
	r.below.noWait = true
	for more := true; more && n < len(p); {
		m, err := r.conn.Read(p[n:])
		n += m
		more = err == nil // the next Read returns a lasting error again
	}
	r.below.noWait = false
	return n, nil
}

// belowTLS is the connection as the TLS layer sees it.
type belowTLS struct {
	net.Conn
	early   []byte  // read first
	records *gather // nil during the handshake, whose writes are not buffered
	socket  *waiter // nil if the connection is no socket
	noWait  bool    // a read that would wait fails
}

func (b *belowTLS) Read(p []byte) (int, error) {
	if len(b.early) == 0 {
		if b.noWait && (b.socket == nil || !b.socket.hasInput()) {
			return 0, os.ErrDeadlineExceeded // crypto/tls keeps its state after a read timeout
		}
		return b.Conn.Read(p)
	}
	n := copy(p, b.early)
	b.early = b.early[n:]
	return n, nil
}

func (b *belowTLS) Write(p []byte) (int, error) {
	if b.records == nil {
		return b.Conn.Write(p)
	}
	return b.records.Write(p)
}
