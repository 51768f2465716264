package nsqd

import (
	"syscall"
	"unsafe"
)

// arrived returns how many bytes a read would get without waiting.
func (w *waiter) arrived() int {
	var n int32
	_ = w.socket.Control(func(fd uintptr) { // if the socket is closed, the next read says so
		_, _, _ = syscall.RawSyscall(syscall.SYS_IOCTL, fd, syscall.TIOCINQ, uintptr(unsafe.Pointer(&n)))
	})
	return int(n)
}
