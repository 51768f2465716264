// Package tcpserver runs the connections of a TCP protocol: it accepts them, keeps track of them and ends them all at a stop.
// It knows nothing of the protocol itself.
package tcpserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

// Session speaks a protocol on one connection.
type Session interface {
	// Serve returns when the connection has ended and nothing of the session runs any more. The server closes the connection
	// then if the session has not.
	Serve()
}

// Server serves connections, each with a session of type S in a goroutine of its own.
type Server[S Session] struct {
	open func(net.Conn) S
	log  *slog.Logger

	ctx      context.Context // done when a stop begins
	cancel   context.CancelFunc
	sessions sync.WaitGroup

	mu        sync.Mutex
	listeners []net.Listener
	conns     map[uint64]accepted[S] // by their order
	count     uint64
}

type accepted[S Session] struct {
	conn    net.Conn
	session S
}

// New returns a Server without connections. It calls open, which must not block, for each one that it accepts.
func New[S Session](log *slog.Logger, open func(net.Conn) S) *Server[S] {
	ctx, cancel := context.WithCancel(context.Background())
	return &Server[S]{open: open, log: log, ctx: ctx, cancel: cancel, conns: map[uint64]accepted[S]{}}
}

// Context returns a context that is done when a stop begins. Sessions use it for outgoing calls, such as to an authorization server.
func (s *Server[S]) Context() context.Context { return s.ctx }

// Serve accepts connections until Stop, or until l is closed. It returns an error if accepting ends for any other reason.
func (s *Server[S]) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.ctx.Err() != nil {
		s.mu.Unlock()
		return l.Close()
	}
	s.listeners = append(s.listeners, l)
	s.mu.Unlock()
	var pause time.Duration
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
			pause = 0
			s.Start(conn)
		case errors.Is(err, net.ErrClosed) || s.ctx.Err() != nil:
			return nil
		case !syserr.AcceptMayRecover(err):
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		default:
			pause = min(max(2*pause, 5*time.Millisecond), time.Second)
			s.log.Error("failed to accept a connection, trying again", "address", l.Addr(), "err", err, "pause", pause)
			sleep.For(s.ctx, pause)
		}
	}
}

// Start serves a connection that was made elsewhere. After a stop it closes the connection.
func (s *Server[S]) Start(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		_ = conn.Close()
		return
	}
	s.count++
	number, session := s.count, s.open(conn)
	s.conns[number] = accepted[S]{conn, session}
	s.sessions.Go(func() {
		session.Serve()
		_ = conn.Close()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, number)
	})
}

// Sessions returns the sessions in the order in which their connections came.
func (s *Server[S]) Sessions() []S {
	s.mu.Lock()
	defer s.mu.Unlock()
	sessions := make([]S, len(s.conns))
	for i, n := range slices.Sorted(maps.Keys(s.conns)) {
		sessions[i] = s.conns[n].session
	}
	return sessions
}

// Len returns the number of connections.
func (s *Server[S]) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Stop closes the listeners and the read side of all connections, so that a session sees EOF once it has answered the input that had
// arrived. After grace it closes the remaining connections. It returns when all sessions have ended.
func (s *Server[S]) Stop(grace time.Duration) {
	s.cancel()
	s.mu.Lock()
	for _, l := range s.listeners {
		_ = l.Close()
	}
	for _, c := range s.conns {
		half, ok := c.conn.(interface{ CloseRead() error })
		if grace <= 0 || !ok || half.CloseRead() != nil {
			_ = c.conn.Close()
		}
	}
	s.mu.Unlock()
	cut := time.AfterFunc(grace, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, c := range s.conns {
			_ = c.conn.Close()
		}
	})
	defer cut.Stop()
	s.sessions.Wait()
}
