//go:build !windows

package syserr

import "syscall"

// native is empty, because these systems return the numbers of package syscall.
var native map[syscall.Errno][]syscall.Errno
