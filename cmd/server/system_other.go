//go:build !linux && !darwin && !freebsd

package server

import (
	"log/slog"
	"net"
)

func limitConnections(l net.Listener, _ string, _ *slog.Logger) net.Listener { return l }

// diskSpace is not implemented on this platform and returns -1.
func diskSpace(string) (free, total int64) { return -1, -1 }
