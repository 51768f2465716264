//go:build unix && !(linux && (amd64 || arm64) && !race)

package nsqd

import "syscall"

// These are normal system calls in the place of those in quick_linux.go. The race detector needs
// them too, because they tell it that a write to a socket precedes the read at the other end.

func quickRead(fd int, b []byte) (int, error) { return syscall.Read(fd, b) }

func quickWrite(fd int, b []byte) (int, error) { return syscall.Write(fd, b) }

func quickPeek(fd int, b []byte) (int, error) {
	n, _, err := syscall.Recvfrom(fd, b, syscall.MSG_PEEK)
	return n, err
}
