package follow

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/client"
	"github.com/nsqmesh/nsqmesh/node/client/watch"
)

const (
	// unlistedGrace is how long the connection to a node is kept after lookups stop listing it.
	unlistedGrace = 3 * time.Second

	// reconnectInterval is the pause between two checks of a connection.
	reconnectInterval = time.Second
)

// ErrFollowing is returned if Follow is called a second time.
var ErrFollowing = client.ErrFollowing

// ErrLookup is returned for an invalid lookup address.
var ErrLookup = watch.ErrLookup

// Mesh holds the lookup addresses of a mesh and the location of the client.
type Mesh = client.Mesh

// Consumer is an nsq.Consumer that is connected to the nodes which have its topic.
type Consumer struct {
	*nsq.Consumer

	topic  string
	config nsq.Config
	log    *slog.Logger

	// ctx ends with Stop, which calls stop.
	ctx  context.Context
	stop context.CancelFunc

	// work counts the goroutines of the watcher and the links. They must end before go-nsq is stopped.
	work sync.WaitGroup

	// grace is unlistedGrace, except in tests.
	grace time.Duration

	// mu guards watcher and links, with each link's removeTimer and listed.
	mu sync.Mutex

	// watcher is nil before Follow.
	watcher *watch.Watcher

	// links holds the nodes to be connected to, by their TCP addresses.
	links map[string]*link

	// rdyMu guards inFlight. It is never held together with mu, because RDY counts are written under it.
	rdyMu sync.Mutex

	// inFlight is the current max-in-flight, which go-nsq does not reveal.
	inFlight int
}

// link is the connection to one node. Only its goroutine (maintain) connects and disconnects.
type link struct {
	cancel context.CancelFunc

	// removeTimer ends the link when the grace period is over. It is nil while the node is listed.
	removeTimer *time.Timer

	// connected holds the result of the last check or attempt to connect.
	connected atomic.Bool

	// stopping is set if the last report that has listed the node had Stopping, until the next connection.
	stopping atomic.Bool

	// listed is set if a lookup has listed the node since removeUnlessListed last asked.
	listed bool
}

// awaitsStop reports whether the node waits for the jobs of this connection, and will end it itself.
func (l *link) awaitsStop() bool { return l.stopping.Load() && l.connected.Load() }

// NewConsumer returns an unconnected consumer: add handlers, then call Follow.
func NewConsumer(topic, channel string, config *nsq.Config) (*Consumer, error) {
	inner, err := nsq.NewConsumer(topic, channel, config)
	if err != nil {
		return nil, err
	}
	c := &Consumer{Consumer: inner, topic: topic, config: *config, links: make(map[string]*link), inFlight: config.MaxInFlight, grace: unlistedGrace}
	c.ctx, c.stop = context.WithCancel(context.Background())
	return c, nil
}

// Follow connects to all nodes that have the topic, including those that get it later.
func (c *Consumer) Follow(m Mesh) error {
	w, err := watch.New(m, c.topic, c.update)
	if err != nil {
		return err
	}
	w.Configure(&c.config)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.ctx.Err() != nil:
		return nsq.ErrStopped
	case c.watcher != nil:
		return ErrFollowing
	}
	c.watcher, c.log = w, cmp.Or(m.Log, slog.Default())
	c.work.Go(func() { w.Run(c.ctx) })
	return nil
}

// Stop stops the consumer like nsq.Consumer.Stop: receive from StopChan to wait for it. Connection attempts in progress complete
// first.
func (c *Consumer) Stop() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	go func() {
		c.work.Wait()
		c.Consumer.Stop()
	}()
}

// update connects to the nodes that a lookup report lists for the topic. It disconnects from other nodes after c.grace,
// or at once if the topic was deleted.
func (c *Consumer) update(r *watch.Report) {
	t := r.Find(c.topic)
	if t == nil {
		return
	}
	listed := make(map[string]bool)
	for i := range t.Producers {
		listed[t.Producers[i].Address()] = true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for address := range listed {
		if c.links[address] == nil && c.ctx.Err() == nil {
			ctx, end := context.WithCancel(c.ctx)
			l := &link{cancel: end}
			c.links[address] = l
			c.work.Go(func() { c.maintain(ctx, address, l) })
		}
	}
	for address, l := range c.links {
		switch {
		case listed[address]:
			l.listed = true
			l.stopping.Store(r.Stopping)
			if l.removeTimer != nil {
				l.removeTimer.Stop()
				l.removeTimer = nil
			}
		case t.Deleted:
			c.removeLink(address, l)
		case r.Stock && l.connected.Load(): // another nsqlookupd may still list it
		case l.awaitsStop():
		case l.removeTimer == nil:
			l.removeTimer = time.AfterFunc(c.grace, func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				if l.removeTimer != nil && !(r.Stock && l.connected.Load()) { // it may have connected since the report
					c.removeLink(address, l)
				}
				l.removeTimer = nil
			})
		}
	}
}

// removeLink ends the connection to a node, and forgets it unless a newer one has replaced it. The caller holds c.mu.
func (c *Consumer) removeLink(address string, l *link) {
	l.cancel()
	if c.links[address] == l {
		delete(c.links, address)
	}
}

// maintain keeps one node connected until ctx ends. It polls, because go-nsq does not report lost
// connections.
func (c *Consumer) maintain(ctx context.Context, address string, l *link) {
	for failed := false; ctx.Err() == nil; {
		err := c.ConnectToNSQD(address)
		l.connected.Store(err == nil || errors.Is(err, nsq.ErrAlreadyConnected))
		switch {
		case err == nil:
			failed = false
			l.stopping.Store(false)
			c.rebalanceRDY()
			c.log.Info("connected", "topic", c.topic, "node", address)
		case !l.connected.Load() && !failed:
			failed = true
			c.log.Warn("failed to connect", "topic", c.topic, "node", address, "err", err)
		}
		if sleep.For(ctx, reconnectInterval) && c.mayBeLost(l) {
			c.removeUnlessListed(ctx, address, l)
		}
	}
	if c.ctx.Err() == nil { // otherwise nsq.Consumer.Stop closes all connections
		_ = c.DisconnectFromNSQD(address)
		c.log.Info("disconnected", "topic", c.topic, "node", address)
	}
}

// mayBeLost reports whether the connection to a node may have broken. go-nsq tells only how many connections it has, so
// all are suspect when one is missing.
func (c *Consumer) mayBeLost(l *link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	expected := 0
	for _, other := range c.links {
		if other.connected.Load() {
			expected++
		}
	}
	return !l.connected.Load() || c.Stats().Connections < expected
}

// removeUnlessListed asks the lookups before a node is dialled again. The connection may have ended because the topic was deleted, and
// SUB would create it again.
func (c *Consumer) removeUnlessListed(ctx context.Context, address string, l *link) {
	c.mu.Lock()
	l.listed = false
	c.mu.Unlock()
	answered := c.watcher.Refresh(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if answered && !l.listed && !l.awaitsStop() {
		c.removeLink(address, l)
	}
}

// ChangeMaxInFlight calls nsq.Consumer.ChangeMaxInFlight and records n for later connections.
func (c *Consumer) ChangeMaxInFlight(n int) {
	c.rdyMu.Lock()
	defer c.rdyMu.Unlock()
	c.inFlight = n
	c.Consumer.ChangeMaxInFlight(n)
}

// rebalanceRDY gives a new connection its share of max-in-flight. Of two connections that begin at once, go-nsq may raise the RDY of one
// before it has lowered that of the others, and that one would get too little for five seconds.
func (c *Consumer) rebalanceRDY() {
	c.rdyMu.Lock()
	defer c.rdyMu.Unlock()
	if c.inFlight > 0 {
		c.Consumer.ChangeMaxInFlight(c.inFlight - 1) // go-nsq sends new RDY counts only if the value changes
		c.Consumer.ChangeMaxInFlight(c.inFlight)
	}
}
