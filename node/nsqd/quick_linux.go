//go:build (amd64 || arm64) && !race

package nsqd

import (
	"syscall"
	"unsafe"
)

// The functions here make system calls without telling Go's scheduler. A normal call in an idle
// process wakes the runtime's monitor thread, which then polls every 20 µs in case the call blocks.
// Calls on our sockets never block, and for a lone message those wake-ups cost more than the calls.

func quickRead(fd int, b []byte) (int, error) { return quickCall(syscall.SYS_READ, fd, b, 0) }

func quickWrite(fd int, b []byte) (int, error) { return quickCall(syscall.SYS_WRITE, fd, b, 0) }

// quickPeek reads input without consuming it.
func quickPeek(fd int, b []byte) (int, error) {
	return quickCall(syscall.SYS_RECVFROM, fd, b, syscall.MSG_PEEK)
}

func quickCall(call uintptr, fd int, b []byte, flags uintptr) (int, error) {
	n, _, errno := syscall.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), flags, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
