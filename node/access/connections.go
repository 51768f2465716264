package access

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// ErrTooManyConnections refuses a connection of a user who has as many as she may.
var ErrTooManyConnections = errors.New("too many connections")

// Seat is a connection slot: it counts one connection against the max-connections of the user who
// last logged in on it. The zero value counts for nobody. One goroutine uses it at a time.
type Seat struct {
	// counts is the table in which the connection is counted for user. It is nil while it counts for
	// nobody.
	counts *connectionCounts
	user   string
}

type slotKey struct{}

// WithSeat returns a context through which the Gate counts a connection, s, against its user's max-connections.
func WithSeat(ctx context.Context, s *Seat) context.Context {
	return context.WithValue(ctx, slotKey{}, s)
}

// Leave stops counting the connection for its user. Call it when the connection has ended.
func (s *Seat) Leave() {
	if s.counts != nil {
		s.counts.release(s.user)
		*s = Seat{}
	}
}

// CountAtPages counts the connection in ctx, which leads to the web UI's port, against a user's limit.
// The only error is ErrTooManyConnections.
func (g *Gate) CountAtPages(ctx context.Context, from string, p *Principal) error {
	return g.countConnection(ctx, Pages, from, p)
}

// HasConnectionLimit reports whether the user has max-connections.
func (p *Principal) HasConnectionLimit() bool { return p.maxConnections > 0 }

// countConnection counts the connection in ctx against a built-in user's limit. A connection that is already counted
// stays, even if the limit was lowered.
func (g *Gate) countConnection(ctx context.Context, entry Door, from string, p *Principal) error {
	s, _ := ctx.Value(slotKey{}).(*Seat)
	if s == nil || !p.BuiltIn() || s.user == p.Name {
		return nil
	}
	s.Leave()
	if err := g.connections.acquire(p); err != nil {
		g.record(Refused{entry, "connection"}, from, p.Name, err)
		return err
	}
	*s = Seat{&g.connections, p.Name}
	return nil
}

// connectionCounts counts the connections of all users, because one without a limit may get one.
type connectionCounts struct {
	mu sync.Mutex

	// byUser maps a user's name to her open connections. A user without any has no entry.
	byUser map[string]int
}

// acquire counts another connection of a user, or returns ErrTooManyConnections if she is at her limit.
func (s *connectionCounts) acquire(p *Principal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.maxConnections > 0 && s.byUser[p.Name] >= p.maxConnections {
		return fmt.Errorf("%w: %s may have %d on each node (%s)", ErrTooManyConnections, p.Name, p.maxConnections, MaxConnections)
	}
	s.byUser[p.Name]++
	return nil
}

func (s *connectionCounts) release(user string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byUser[user]--
	if s.byUser[user] == 0 {
		delete(s.byUser, user)
	}
}
