//go:build unix && !linux

package nsqd

// arrived returns 1 if a read would get bytes without waiting. Only Linux has a use for their number.
func (w *waiter) arrived() (n int) {
	_ = w.socket.Control(func(fd uintptr) { // if the socket is closed, the next read says so
		n, _ = quickPeek(int(fd), make([]byte, 1))
	})
	return max(n, 0)
}
