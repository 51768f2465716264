//go:build seeded

package seeded

import (
	"fmt"
	"os"
	"syscall"
	"unsafe"
)

// The runtime reads clocks through a kernel (vDSO) function whose address it stores. Our hook replaces that address and adds an offset
// from a file to the wall clock. The machine's clock and the monotonic clock are not affected.

//go:linkname runtimeClock runtime.vdsoClockgettimeSym
var runtimeClock uintptr

var (
	kernelClock uintptr // the original function
	wallAhead   *int64  // offset in seconds, in a file that several processes map
	clockHook   uintptr // the address of clockGettime
)

// init lets tests shift the wall clock: it hooks the runtime's clock, to add an offset from the file in ClockVariable.
func init() {
	path := os.Getenv(ClockVariable)
	if path == "" || runtimeClock == 0 {
		return
	}
	f, err := os.Open(path)
	if err == nil {
		var page []byte
		if page, err = syscall.Mmap(int(f.Fd()), 0, 8, syscall.PROT_READ, syscall.MAP_SHARED); err == nil {
			wallAhead = (*int64)(unsafe.Pointer(&page[0]))
			kernelClock, runtimeClock = runtimeClock, clockHook
		}
		_ = f.Close()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "seeded: failed to map the clock file:", err)
		os.Exit(1)
	}
}
