//go:build darwin || freebsd

package server

import "syscall"

// blockSize returns the unit of statfs's counts.
func blockSize(s *syscall.Statfs_t) int64 { return int64(s.Bsize) }

func committerOf(string) func() { return nil }

func volumeID(string) string { return "" }
