package nsqd

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const (
	// recheckInterval is how often all connections are scanned for expired permissions. A longer one
	// lets a consumer keep a lost right for longer.
	recheckInterval = time.Second

	// recheckBackoff is the pause after an authorization server could not be asked, so that not every
	// consumer asks it again at each scan.
	recheckBackoff = 10 * time.Second
)

// RecheckConsumers disconnects consumers that have lost the right to their channel, until ctx is done. Without it a consumer is checked
// only at SUB, as by a stock nsqd. Publishers need no such loop, because each publish is checked.
func (s *Server) RecheckConsumers(ctx context.Context) error {
	var checks sync.WaitGroup
	defer checks.Wait()
	for sleep.For(ctx, recheckInterval) {
		now := time.Now()
		for _, c := range s.tcp.Sessions() {
			if p := c.subscriber.Load(); p != nil && p.Expired(now) {
				c.subscriber.Store(nil) // so that later rounds skip the consumer until this check ends
				checks.Go(func() { c.subscriber.Store(c.recheck(ctx, p)) })
			}
		}
	}
	return ctx.Err()
}

// recheck identifies a consumer again and returns its principal, or disconnects it and returns nil. While its
// authorization server is down, a consumer keeps its old rights.
func (c *conn) recheck(ctx context.Context, old *access.Principal) *access.Principal {
	c.mu.Lock()
	need := access.Need{Rights: access.Consume, Topic: c.info.Topic, Channel: c.info.Channel}
	c.mu.Unlock()
	p, err := c.server.o.Auth.Identify(ctx, *c.credentials)
	switch {
	case err == nil:
		if err = c.check("SUB", p, need); err == nil {
			return p
		}
	case old.BuiltIn() || errors.Is(err, access.ErrUnknown): // a built-in user depends on no server, so any error is final
		err = fail(authFailed, "AUTH failed")
	default:
		sleep.For(ctx, recheckBackoff)
		return old
	}
	c.server.o.Log.Info("consumer disconnected, because it has lost its right", "client", c.raw.RemoteAddr(), "user", old.Name)
	l := access.LockoutOf(c.raw.RemoteAddr().String(), errors.Unwrap(err))
	l.User, l.Topic, l.Channel = old.Name, need.Topic, need.Channel
	c.server.reportTurnedAway(l, nil)
	c.closeWithError(err)
	return nil
}

// closeWithError sends an error as the last frame, and closes the connection once the client has had time to read it.
func (c *conn) closeWithError(why error) {
	time.AfterFunc(discardTime, func() { c.raw.Close() }) // first, because a client that does not read holds the writer's lock
	c.out.Lock()
	defer c.out.Unlock()
	_ = c.out.write(appendFrame(nil, frameError, why.Error()), true)
	c.out.closed = true
}
