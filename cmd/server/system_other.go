//go:build !linux && !darwin && !freebsd

package server

import (
	"math"
	"net"
)

func maxOpenFiles() int { return math.MaxInt32 }

func descriptor(net.Conn) int { return 0 }

func isAtEnd(net.Conn) bool { return false }

// diskSpace is not implemented on this platform and returns -1.
func diskSpace(string) (free, total int64) { return -1, -1 }

func checkWritable(string) error { return nil }
