package client

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	minReconnect = 100 * time.Millisecond
	maxReconnect = 30 * time.Second
)

// link is a node that a consumer should be connected to.
type link struct {
	// address is the host:port of the node's TCP protocol.
	address string

	// tried is closed after the first attempt to connect, whatever its result.
	tried chan struct{}

	// ctx ends with a call of end, or when the consumer stops. The connection then closes once its
	// messages are answered.
	ctx context.Context
	end context.CancelFunc

	// discovered is set if a lookup, and not the program, has named the node. Only such a link ends
	// when lookups stop listing it. The consumer's lock guards this field and those below.
	discovered bool

	// listed is set if a lookup has listed the node since stillListed last asked.
	listed bool

	// stopping is set if the last report that has listed the node had Stopping.
	stopping bool

	// endTimer ends the link after unlistedGrace. It is set only while a mesh does not list the node.
	endTimer *time.Timer
}

// addLink creates the link to an address. c.mu is held.
func (c *Consumer) addLink(address string) *link {
	l := &link{address: address, tried: make(chan struct{})}
	l.ctx, l.end = context.WithCancel(c.ctx)
	c.links[address] = l
	return l
}

// startLink creates a link, and connects it in the background, however many attempts that takes. c.mu is held.
func (c *Consumer) startLink(address string) *link {
	l := c.addLink(address)
	c.running.Go(func() {
		s, err := c.subscribe(l)
		close(l.tried)
		if err != nil && l.ctx.Err() == nil {
			c.log().Error("failed to connect", "node", l.address, "err", err)
		}
		c.running.Go(func() { c.stayConnected(l, s) }) // a new goroutine, so that the stack is small again
	})
	return l
}

// removeLink ends a link and its connection. c.mu is held.
func (c *Consumer) removeLink(l *link) {
	l.end()
	if c.links[l.address] == l {
		delete(c.links, l.address)
	}
}

// stayConnected reads from the link's connection and reconnects with backoff, until the link ends.
func (c *Consumer) stayConnected(l *link, s *subscription) {
	shortest := max(min(minReconnect, c.config.LookupdPollInterval), time.Millisecond)
	longest := max(min(maxReconnect, c.config.LookupdPollInterval), shortest)
	pause := shortest
	failed := s == nil // only the first of several failures in a row is logged
	for {
		if s != nil {
			begin := time.Now()
			err := s.read()
			c.remove(s)
			if time.Since(begin) > pause {
				pause = shortest
			}
			if l.ctx.Err() == nil {
				c.log().Warn("connection lost", "node", l.address, "err", err)
			}
		}
		if !sleep.For(l.ctx, pause) || !c.stillListed(l) {
			return
		}
		pause = min(2*pause, longest)
		var err error
		if s, err = c.subscribe(l); err != nil && !failed && l.ctx.Err() == nil {
			c.log().Error("failed to connect", "node", l.address, "err", err)
		}
		failed = err != nil
	}
}

// subscribe connects to a link's node and sends SUB.
func (c *Consumer) subscribe(l *link) (*subscription, error) {
	c.mu.Lock()
	dialer := c.dialer
	c.mu.Unlock()
	conn, err := dial(l.ctx, dialer, l.address, "", &c.config, c.config.DialTimeout+min(handshakeTimeout, c.config.ReadTimeout))
	if err != nil {
		c.reportSubscribe(l.address, err)
		return nil, err
	}
	if _, err := fmt.Fprintf(conn.out, "SUB %s %s\n", c.topic, c.channel); err != nil {
		_ = conn.socket.Close()
		c.reportSubscribe(l.address, err)
		return nil, err
	}
	s := &subscription{consumer: c, address: l.address, conn: conn, in: frameReader{in: conn.in}}
	c.update(func() {
		timeout := conn.server.MsgTimeout * int64(time.Millisecond)
		if old := c.shortestTimeout.Load(); timeout > 0 && (old == 0 || timeout < old) {
			c.shortestTimeout.Store(timeout)
		}
		c.longestMaxTimeout.Store(max(c.longestMaxTimeout.Load(), conn.server.MaxMsgTimeout*int64(time.Millisecond)))
		c.takenSince = time.Now()
		c.subscriptions, c.active = append(c.subscriptions, s), append(c.active, s)
	})
	s.unwatch = context.AfterFunc(l.ctx, func() {
		c.update(func() { c.active = without(c.active, s) })
		s.leave()
	})
	c.log().Info("connected", "node", l.address)
	return s, nil
}

// remove forgets a connection that has ended, and keeps its counters.
func (c *Consumer) remove(s *subscription) {
	s.unwatch()
	c.update(func() {
		c.subscriptions, c.active = without(c.subscriptions, s), without(c.active, s)
		s.addTo(&c.closedStats)
	})
}

// without removes x from list, in place.
func without[T comparable](list []T, x T) []T {
	return slices.DeleteFunc(list, func(o T) bool { return o == x })
}
