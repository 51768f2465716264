//go:build linux || darwin || freebsd

package server

import (
	"io"
	"log/slog"
	"net"
	"syscall"
	"time"
)

// limitedListener rejects clients before they use up the process's file descriptors: an eighth is reserved for disk queues and other
// nodes.
type limitedListener struct {
	net.Listener
	log         *slog.Logger
	rejection   string // the response to a rejected client
	maxFD       int    // descriptor limit; a new connection gets the lowest free one, so its number shows the usage
	lastWarning time.Time
}

func limitConnections(l net.Listener, full string, log *slog.Logger) net.Listener {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return l
	}
	return &limitedListener{Listener: l, log: log, rejection: full, maxFD: int(min(limit.Cur, 1<<30) / 8 * 7)}
}

// Accept returns the next connection within the limit. Only one goroutine may call it at a time.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || descriptor(c) < l.maxFD {
			return c, err
		}
		_, _ = io.WriteString(c, l.rejection) // fits into the socket buffer, so it does not block
		_ = c.Close()
		if time.Since(l.lastWarning) > time.Minute {
			l.lastWarning = time.Now()
			l.log.Warn("rejecting clients near the limit of open files: raise ulimit -n", "address", l.Addr(), "open-files", l.maxFD)
		}
	}
}

// descriptor returns the file descriptor of c, or 0 if it has none.
func descriptor(c net.Conn) (fd int) {
	if s, ok := c.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			_ = raw.Control(func(n uintptr) { fd = int(n) })
		}
	}
	return fd
}

// diskSpace returns the available and total bytes of the file system that holds dir, or -1 if they are unknown.
func diskSpace(dir string) (free, total int64) {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return -1, -1
	}
	size := int64(s.Bsize) //nolint:unconvert // not an int64 on every system
	return int64(s.Bavail) * size, int64(s.Blocks) * size
}
