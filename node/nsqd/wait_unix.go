//go:build unix

package nsqd

import (
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"syscall"
)

// waiter waits for input without holding a buffer. net.Conn.Read needs one for the whole wait; waiter takes one from the pool for each
// read system call and returns it if there is no input yet. The system calls, deadlines and Close are the same as with net.Conn.Read. So
// an idle connection needs no read buffer, which saves 16 KB for each of 10,000 consumers. BenchmarkIdleConsumers shows the remaining
// cost. Connections that are not sockets use reader.read instead.
type waiter struct {
	socket syscall.RawConn

	// try is waiter.read, the callback for socket.Read. It is bound once, because a method value is
	// an allocation.
	try func(fd uintptr) bool

	// coalesces is set if the kernel honours SO_RCVLOWAT for this socket.
	coalesces bool

	// lowWater is the low-water mark that read has yet to set on the socket, in bytes, or 0.
	lowWater int

	// b, n and err carry the result of read back to wait: the buffer, the bytes in it, and the error.
	b   *buffer
	n   int
	err error
}

// newWaiter returns nil unless c is a TCP or Unix socket.
func newWaiter(c net.Conn) *waiter {
	_, tcp := c.(*net.TCPConn)
	if _, unix := c.(*net.UnixConn); !tcp && !unix {
		return nil
	}
	socket, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil
	}
	w := &waiter{socket: socket, coalesces: tcp && runtime.GOOS == "linux"}
	w.try = w.read
	return w
}

// wait returns when there is input, with the buffer whose first n bytes it fills. If lowWater is not 0 it waits for that many
// bytes, as do all later reads until wakeForAnyInput.
func (w *waiter) wait(lowWater int) (b *buffer, n int, err error) {
	w.err, w.lowWater = nil, lowWater
	err = w.socket.Read(w.try)
	b, n, w.b = w.b, w.n, nil
	if err == nil {
		err = w.err
	}
	if err != nil {
		if b != nil {
			buffers.Put(b)
		}
		return nil, 0, err
	}
	return b, n, nil
}

// read is the callback for RawConn.Read: it reads into a pooled buffer, or returns false to wait for input. If the
// caller wants w.lowWater bytes at once, its first call only tells the kernel so.
func (w *waiter) read(fd uintptr) bool {
	if lowWater := w.lowWater; lowWater > 0 {
		w.lowWater = 0
		if setLowWater(fd, lowWater) == nil {
			return false // if enough has come already, setting the option has made the socket readable once more
		}
	}
	b := buffers.Get().(*buffer)
	for {
		n, err := quickRead(int(fd), b.b)
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case errors.Is(err, syscall.EAGAIN):
			buffers.Put(b)
			return false
		case err != nil:
			w.err = fmt.Errorf("read: %w", err)
		case n == 0:
			w.err = io.EOF
		}
		w.b, w.n = b, n
		return true
	}
}

func setLowWater(fd uintptr, bytes int) error {
	return syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, bytes)
}

// wakeForAnyInput undoes a wait for more than one byte.
func (w *waiter) wakeForAnyInput() {
	_ = w.socket.Control(func(fd uintptr) { _ = setLowWater(fd, 1) }) // if the socket is closed, the next read says so
}

// isAtEnd reports whether the client has closed the connection, and all its input has been read. Any goroutine may call it.
func (w *waiter) isAtEnd() (end bool) {
	_ = w.socket.Control(func(fd uintptr) { // if the socket is closed here, the next write says so
		n, err := quickPeek(int(fd), make([]byte, 1))
		end = n == 0 && err == nil
	})
	return end
}

// await blocks until lowWater bytes have arrived, or until the deadline, and reads nothing. Later reads wait for as many,
// until wakeForAnyInput.
func (w *waiter) await(lowWater int) {
	asked := false
	_ = w.socket.Read(func(fd uintptr) bool { // the next read meets any other error
		if asked {
			return true
		}
		asked = true
		return setLowWater(fd, lowWater) != nil
	})
}
