//go:build unix

package nsqd

import (
	"io"
	"net"
	"syscall"
)

// maxQuickBytes is the most output that gets a quick system call (quick_linux.go). A larger write
// takes long enough that other goroutines should be able to use its processor.
const maxQuickBytes = 4 << 10

// socketWriter writes to a socket, with a quick system call for small output. One goroutine at a
// time may use it.
type socketWriter struct {
	conn   net.Conn
	socket syscall.RawConn

	// try is the method writeOnce. It is bound once, because a method value is an allocation.
	try func(fd uintptr) bool

	// unsent carries the output to writeOnce, and back what the socket has not taken.
	unsent []byte
}

// writerFor returns the cheapest writer for conn. w is its waiter, and may be nil.
func writerFor(conn net.Conn, w *waiter) io.Writer {
	if w == nil {
		return conn
	}
	s := &socketWriter{conn: conn, socket: w.socket}
	s.try = s.writeOnce
	return s
}

// Write leaves all that one quick call cannot do to the connection, which waits for room in the
// socket and reports errors.
func (s *socketWriter) Write(b []byte) (int, error) {
	if len(b) > maxQuickBytes {
		return s.conn.Write(b)
	}
	s.unsent = b
	_ = s.socket.Write(s.try)
	sent := len(b) - len(s.unsent)
	s.unsent = nil
	if sent == len(b) {
		return sent, nil
	}
	n, err := s.conn.Write(b[sent:])
	return sent + n, err
}

// writeOnce is the callback for RawConn.Write. It never asks to wait.
func (s *socketWriter) writeOnce(fd uintptr) bool {
	if n, err := quickWrite(int(fd), s.unsent); err == nil {
		s.unsent = s.unsent[n:]
	}
	return true
}
