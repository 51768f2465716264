package access

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// ErrTooManyConnections refuses a connection of a user who has as many as she may.
var ErrTooManyConnections = errors.New("too many connections")

// Seat counts one connection for the user who last logged in on it. The zero value counts for nobody. One goroutine uses it at a time.
type Seat struct {
	of   *seats
	user string
}

type seatKey struct{}

// WithSeat returns a context through which the Gate counts a connection, s, against its user's max-connections.
func WithSeat(ctx context.Context, s *Seat) context.Context {
	return context.WithValue(ctx, seatKey{}, s)
}

// Leave stops counting the connection for its user. Call it when the connection has ended.
func (s *Seat) Leave() {
	if s.of != nil {
		s.of.leave(s.user)
		*s = Seat{}
	}
}

// countConnection counts the connection in ctx against a built-in user's limit. A connection that is already counted
// stays, even if the limit was lowered.
func (g *Gate) countConnection(ctx context.Context, entry Door, from string, p *Principal) error {
	s, _ := ctx.Value(seatKey{}).(*Seat)
	if s == nil || !p.BuiltIn() || s.user == p.Name {
		return nil
	}
	s.Leave()
	if err := g.seats.take(p); err != nil {
		g.record(Refused{entry, "connection"}, from, p.Name, err)
		return err
	}
	*s = Seat{&g.seats, p.Name}
	return nil
}

// seats counts the connections of all users, because one without a limit may get one.
type seats struct {
	mu    sync.Mutex
	taken map[string]int
}

func (s *seats) take(p *Principal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.connections > 0 && s.taken[p.Name] >= p.connections {
		return fmt.Errorf("%w: %s may have %d on each node (%s)", ErrTooManyConnections, p.Name, p.connections, MaxConnections)
	}
	s.taken[p.Name]++
	return nil
}

func (s *seats) leave(user string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken[user]--
	if s.taken[user] == 0 {
		delete(s.taken, user)
	}
}
