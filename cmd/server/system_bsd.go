//go:build darwin || freebsd

package server

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// blockSize returns the unit of statfs's counts.
func blockSize(s *syscall.Statfs_t) int64 { return int64(s.Bsize) }

func committerOf(string) func() { return nil }

// isLocalDisk reports whether a directory is on a file system that only one machine can mount.
func isLocalDisk(dir string) bool {
	var s syscall.Statfs_t
	return syscall.Statfs(dir, &s) == nil && s.Flags&unix.MNT_LOCAL != 0
}

func volumeID(string) string { return "" }
