package client

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

// readGrace is how long a read goes on after its timeout. It only has to find data that is there already.
const readGrace = 10 * time.Millisecond

// Dialer opens a connection to a node, as net.Dialer's DialContext does. If the connection has a method
// Configure(*nsq.Config), that may change a copy of the configuration for its handshake, for example the secret. If it has
// AllowPlainSecret() error, an error from that ends a handshake which would send the secret without TLS.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// socket is a connection whose read timeout means that the node is silent, and never that this process was late to read.
type socket struct {
	net.Conn

	// readTimeout is the last value given to setReadTimeout, in nanoseconds. Read restarts it after a
	// late read.
	readTimeout atomic.Int64
}

// openSocket connects to an address within the DialTimeout of config. If open is nil, it dials TCP
// from the LocalAddr of config.
func openSocket(ctx context.Context, open Dialer, address string, config *nsq.Config) (*socket, error) {
	if open == nil {
		open = (&net.Dialer{LocalAddr: config.LocalAddr}).DialContext
	}
	if config.DialTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, config.DialTimeout)
		defer cancel()
	}
	c, err := open(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &socket{Conn: c}, nil
}

func (s *socket) setReadTimeout(d time.Duration) {
	s.readTimeout.Store(int64(d))
	_ = s.SetReadDeadline(time.Now().Add(d))
}

// Read looks once more after a timeout: Go fails a read whose deadline has passed even if the data came in time.
func (s *socket) Read(b []byte) (int, error) {
	n, err := s.Conn.Read(b)
	if n == 0 && errors.Is(err, os.ErrDeadlineExceeded) {
		_ = s.SetReadDeadline(time.Now().Add(readGrace))
		if n, err = s.Conn.Read(b); n > 0 {
			s.setReadTimeout(time.Duration(s.readTimeout.Load()))
		}
	}
	return n, err
}

// closeWrite ends the connection so that the node can still read all that was written.
func (s *socket) closeWrite() {
	if half, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
		return
	}
	_ = s.Close()
}
