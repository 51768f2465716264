package server

import "syscall"

// blockSize returns the unit of statfs's counts. Bsize is only the best size for a transfer, which
// is 256 times as much in a folder that Docker Desktop shares.
func blockSize(s *syscall.Statfs_t) int64 {
	return int64(s.Frsize) //nolint:unconvert // not an int64 on every architecture
}
