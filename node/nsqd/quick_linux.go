//go:build (amd64 || arm64) && !race

package nsqd

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

// The functions here make system calls without telling Go's scheduler. A normal call in an idle
// process wakes the runtime's monitor thread, which then polls every 20 µs in case the call blocks.
// Calls on our sockets never block, and for a lone message those wake-ups cost more than the calls.
//
// A busy process needs the monitor, which preempts goroutines and polls the network while no
// processor is idle. So a normal call follows each small budget of quick ones. The monitor then stays
// awake until the process is idle again.

const (
	// quickBudget is in bytes. A larger one lets a burst hold up other clients for longer, and a
	// smaller one wakes the monitor for more lone messages.
	quickBudget = 64 << 10

	// quickCallCost is what a call takes from the budget besides its bytes.
	quickCallCost = 1 << 10
)

// quickSpent is how much of quickBudget is used. All connections share it, as they share the monitor.
var quickSpent atomic.Int64

func quickRead(fd int, b []byte) (int, error) { return quickCall(syscall.SYS_READ, fd, b, 0) }

func quickWrite(fd int, b []byte) (int, error) { return quickCall(syscall.SYS_WRITE, fd, b, 0) }

// quickPeek reads input without consuming it.
func quickPeek(fd int, b []byte) (int, error) {
	return quickCall(syscall.SYS_RECVFROM, fd, b, syscall.MSG_PEEK)
}

func quickCall(call uintptr, fd int, b []byte, flags uintptr) (int, error) {
	var n uintptr
	var errno syscall.Errno
	data := unsafe.Pointer(unsafe.SliceData(b))
	if quickSpent.Add(quickCallCost) <= quickBudget {
		n, _, errno = syscall.RawSyscall6(call, uintptr(fd), uintptr(data), uintptr(len(b)), flags, 0, 0)
	} else {
		quickSpent.Store(0)
		n, _, errno = syscall.Syscall6(call, uintptr(fd), uintptr(data), uintptr(len(b)), flags, 0, 0)
	}
	if errno != 0 {
		return 0, errno
	}
	quickSpent.Add(int64(n))
	return int(n), nil
}
