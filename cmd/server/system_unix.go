//go:build linux || darwin || freebsd

package server

import (
	"fmt"
	"math"
	"net"
	"syscall"
)

// maxOpenFiles returns how many descriptors the process may have.
func maxOpenFiles() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// descriptor returns the file descriptor of c, or 0 if it has none.
func descriptor(c net.Conn) (fd int) {
	withDescriptor(c, func(n int) { fd = n })
	return fd
}

// withDescriptor calls use with the file descriptor of c, unless it has none or is closed.
func withDescriptor(c net.Conn, use func(fd int)) {
	if s, ok := c.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { use(int(fd)) })
		}
	}
}

// isAtEnd reports whether the other side has closed c, and all its input has been read. It never blocks, and c may be nil.
func isAtEnd(c net.Conn) (end bool) {
	withDescriptor(c, func(fd int) {
		n, _, err := syscall.Recvfrom(fd, make([]byte, 1), syscall.MSG_PEEK)
		end = n == 0 && err == nil
	})
	return end
}

// figuresOf describes the file system that holds dir.
func figuresOf(dir string) (d diskFigures) {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return unknownDisk
	}
	d.free, d.total = spaceOf(&s)
	d.freeInodes = freeInodesOf(&s)
	return d
}

// freeInodesOf returns how many files can still be created, or a negative number if that is unknown. A file system
// without such a limit reports no inodes, or the largest number.
func freeInodesOf(s *syscall.Statfs_t) int64 {
	if s.Files == 0 {
		return -1
	}
	return int64(s.Ffree)
}

// spaceOf returns the available and total bytes, or -1 if they are unknown. A file system without a size reports no
// blocks, or the largest number.
func spaceOf(s *syscall.Statfs_t) (free, total int64) {
	size, blocks := blockSize(s), int64(s.Blocks)
	if size <= 0 || blocks <= 0 || blocks > math.MaxInt64/size {
		return -1, -1
	}
	return int64(s.Bavail) * size, blocks * size
}

// checkWritable returns an error unless this process may list a directory and create files in it.
func checkWritable(dir string) error {
	const readWriteSearch = 7
	if err := syscall.Access(dir, readWriteSearch); err != nil {
		return fmt.Errorf("this user cannot write to %s: %w", dir, err)
	}
	return nil
}
