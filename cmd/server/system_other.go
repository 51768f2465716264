//go:build !linux && !darwin && !freebsd

package server

import (
	"math"
	"net"
)

func maxOpenFiles() int { return math.MaxInt32 }

func descriptor(net.Conn) int { return 0 }

func isAtEnd(net.Conn) bool { return false }

// figuresOf is not implemented on this platform.
func figuresOf(string) diskFigures { return unknownDisk }

func checkWritable(string) error { return nil }

func committerOf(string) func() { return nil }

// isLocalDisk is not implemented on this platform, so each directory may be on a share.
func isLocalDisk(string) bool { return false }

func volumeID(string) string { return "" }
