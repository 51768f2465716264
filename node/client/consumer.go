package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client/watch"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	unlistedGrace = 3 * time.Second  // how long the connection to a node stays open after lookups stop listing it
	stopTimeout   = 30 * time.Second // for handlers to end
	minReconnect  = 100 * time.Millisecond
	maxReconnect  = 30 * time.Second
)

// Consumer gets the messages of a channel from several nodes and gives them to handlers. It has the methods of nsq.Consumer.
type Consumer struct {
	logs
	StopChan chan int // closed when the consumer has stopped

	// NoTouch disables the automatic TOUCH of messages that a handler is working on, so that they time out if it takes too long.
	NoTouch bool

	topic, channel  string
	config          nsq.Config
	handlers        handlers
	shortestTimeout atomic.Int64 // of messages, on any node
	ctx             context.Context
	cancel          context.CancelFunc // begins the stop
	running         sync.WaitGroup

	mu            sync.Mutex
	links         map[string]*link // by address
	subscriptions []*subscription
	closedStats   nsq.ConsumerStats // of connections that have ended
	started       bool
	filter        nsq.DiscoveryFilter
	mesh          Mesh
	unfollow      context.CancelFunc
	readiness
}

// link is a node to be connected to.
type link struct {
	address    string
	discovered bool          // by a lookup
	tried      chan struct{} // closed after the first attempt
	endTimer   *time.Timer   // ends the link; set while the node is not listed
	ctx        context.Context
	end        context.CancelFunc
}

// NewConsumer returns a consumer that does nothing yet: add handlers, then connect.
func NewConsumer(topic, channel string, config *nsq.Config) (*Consumer, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	if !names.ValidTopic(topic) {
		return nil, errors.New("invalid topic name")
	}
	if !names.ValidChannel(channel) {
		return nil, errors.New("invalid channel name")
	}
	c := &Consumer{topic: topic, channel: channel, config: *config, links: map[string]*link{}, StopChan: make(chan int)}
	c.maxInFlight, c.window = config.MaxInFlight, firstWindow
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.logs.start()
	return c, nil
}

// AddHandler adds a handler, which gets one message at a time. It panics if the consumer has been connected.
func (c *Consumer) AddHandler(h nsq.Handler) { c.AddConcurrentHandlers(h, 1) }

// AddConcurrentHandlers adds a handler that gets up to n messages at the same time. It panics if the consumer has been connected.
func (c *Consumer) AddConcurrentHandlers(h nsq.Handler, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.started {
		panic("already connected")
	}
	c.handlers.add(h, n)
	c.window = max(firstWindow, c.handlers.count())
}

// begin checks that the consumer may connect. c.mu is held.
func (c *Consumer) begin() error {
	if c.ctx.Err() != nil {
		return errors.New("consumer stopped")
	}
	if c.handlers.count() == 0 {
		return errors.New("no handlers")
	}
	c.started = true
	return nil
}

// ConnectToNSQD connects to the node at a TCP address. If that fails it is not tried again; a connection that breaks later is.
func (c *Consumer) ConnectToNSQD(address string) error {
	c.mu.Lock()
	if err := c.begin(); err != nil {
		c.mu.Unlock()
		return err
	}
	if c.links[address] != nil {
		c.mu.Unlock()
		return nsq.ErrAlreadyConnected
	}
	l := c.addLink(address)
	c.mu.Unlock()
	s, err := c.subscribe(l)
	close(l.tried)
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.removeLink(l)
		return err
	}
	c.running.Go(func() { c.stayConnected(l, s) })
	return nil
}

// ConnectToNSQDs connects to several nodes, up to the first that cannot be reached.
func (c *Consumer) ConnectToNSQDs(addresses []string) error {
	for _, a := range addresses {
		if err := c.ConnectToNSQD(a); err != nil {
			return err
		}
	}
	return nil
}

// DisconnectFromNSQD leaves a node after its messages in flight are answered.
func (c *Consumer) DisconnectFromNSQD(address string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.links[address]
	if l == nil {
		return nsq.ErrNotConnected
	}
	c.removeLink(l)
	return nil
}

// addLink creates the link to an address. c.mu is held.
func (c *Consumer) addLink(address string) *link {
	l := &link{address: address, tried: make(chan struct{})}
	l.ctx, l.end = context.WithCancel(c.ctx)
	c.links[address] = l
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
	first := max(min(minReconnect, c.config.LookupdPollInterval), time.Millisecond)
	pause := first
	for failed := s == nil; ; {
		if s != nil {
			begin := time.Now()
			err := s.read()
			c.remove(s)
			if time.Since(begin) > pause {
				pause = first
			}
			if l.ctx.Err() == nil {
				c.log().Warn("connection lost", "node", l.address, "err", err)
			}
		}
		if !sleep.For(l.ctx, pause) {
			return
		}
		pause = min(2*pause, max(first, min(maxReconnect, c.config.LookupdPollInterval)))
		var err error
		if s, err = c.subscribe(l); err != nil && !failed && l.ctx.Err() == nil {
			c.log().Error("failed to connect", "node", l.address, "err", err)
		}
		failed = err != nil
	}
}

// subscribe connects to a link's node and sends SUB.
func (c *Consumer) subscribe(l *link) (*subscription, error) {
	conn, err := dial(l.ctx, l.address, &c.config)
	if err != nil {
		return nil, err
	}
	s := &subscription{
		consumer: c, address: l.address, conn: conn, in: frameReader{in: conn.in},
		msgTimeout: time.Duration(conn.server.MsgTimeout) * time.Millisecond,
	}
	if _, err := fmt.Fprintf(conn.out, "SUB %s %s\n", c.topic, c.channel); err != nil {
		_ = conn.socket.Close()
		return nil, err
	}
	c.update(func() {
		if old := c.shortestTimeout.Load(); s.msgTimeout > 0 && (old == 0 || int64(s.msgTimeout) < old) {
			c.shortestTimeout.Store(int64(s.msgTimeout))
		}
		c.since = time.Now()
		c.subscriptions = append(c.subscriptions, s)
		if c.backoffLevel > 0 && !c.pausing && c.probe == nil {
			c.probe = s
		}
	})
	s.unwatch = context.AfterFunc(l.ctx, s.leave)
	c.log().Info("connected", "node", l.address)
	return s, nil
}

// remove forgets a connection that has ended, and keeps its counters.
func (c *Consumer) remove(s *subscription) {
	s.unwatch()
	c.update(func() {
		c.subscriptions = slices.DeleteFunc(c.subscriptions, func(o *subscription) bool { return o == s })
		if c.probe == s {
			c.probe = nil
			if len(c.subscriptions) > 0 {
				c.probe = c.subscriptions[0]
			}
		}
		s.addTo(&c.closedStats)
	})
}

func (s *subscription) addTo(sum *nsq.ConsumerStats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sum.MessagesReceived += uint64(s.got)
	sum.MessagesFinished += uint64(s.finished)
	sum.MessagesRequeued += uint64(s.requeued)
}

// Stats returns the message counters and the number of connections.
func (c *Consumer) Stats() *nsq.ConsumerStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := c.closedStats
	for _, s := range c.subscriptions {
		s.addTo(&sum)
	}
	sum.Connections = len(c.subscriptions)
	return &sum
}

// IsStarved reports whether no message waits for a handler and some connection is close to its limit of messages in flight. Few more
// will arrive until some are answered.
func (c *Consumer) IsStarved() bool {
	if c.handlers.waiting() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.subscriptions, func(s *subscription) bool {
		most := min(c.maxInFlight/len(c.subscriptions), int(s.conn.server.MaxRdyCount))
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.inFlight > 0 && s.inFlight >= most*85/100 && !s.leaving
	})
}

// ChangeMaxInFlight sets how many messages may be in flight. 0 pauses the consumer.
func (c *Consumer) ChangeMaxInFlight(n int) {
	c.update(func() { c.maxInFlight = n })
}

// Stop begins to end the consumer: no more messages come, and those that have come are handled. Receive from StopChan to wait for
// the end, which comes after 30 seconds at the latest.
func (c *Consumer) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return
	}
	c.cancel()
	go func() {
		defer close(c.StopChan)
		ended := make(chan struct{})
		go func() {
			c.running.Wait()
			close(ended)
		}()
		select {
		case <-ended:
		case <-time.After(stopTimeout):
			c.mu.Lock()
			defer c.mu.Unlock()
			for _, s := range c.subscriptions {
				_ = s.conn.socket.Close()
			}
		}
	}()
}

// SetBehaviorDelegate takes an nsq.DiscoveryFilter, which may change the addresses that lookups return.
func (c *Consumer) SetBehaviorDelegate(d any) {
	f, ok := d.(nsq.DiscoveryFilter)
	if !ok {
		panic("behavior delegate does not have any recognized methods")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.filter = f
}

// SetLookupdHttpClient sets the HTTP client for lookups. Its Timeout is ignored, because a watch is a long-running request.
func (c *Consumer) SetLookupdHttpClient(h *http.Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := *h
	own.Timeout = 0
	c.mesh.HTTP = &own
}

// ConnectToNSQLookupd connects to all nodes that have the topic, now or later. The address is that of a node's lookup, or of a stock
// nsqlookupd.
func (c *Consumer) ConnectToNSQLookupd(address string) error {
	return c.ConnectToNSQLookupds([]string{address})
}

// ConnectToNSQLookupds is ConnectToNSQLookupd for several addresses. It returns when a lookup has answered and its nodes have been tried,
// or no lookup can be reached.
func (c *Consumer) ConnectToNSQLookupds(addresses []string) error {
	c.mu.Lock()
	m := c.mesh
	for _, a := range addresses {
		if !slices.Contains(m.Lookups, a) {
			m.Lookups = append(slices.Clip(m.Lookups), a)
		}
	}
	if len(m.Lookups) == len(c.mesh.Lookups) && len(addresses) > 0 {
		defer c.mu.Unlock()
		return c.begin()
	}
	w, err := c.follow(m)
	c.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case <-w.Tried:
	case <-c.ctx.Done():
	}
	c.mu.Lock()
	links := slices.Collect(maps.Values(c.links))
	c.mu.Unlock()
	for _, l := range links {
		select {
		case <-l.tried:
		case <-l.ctx.Done():
		}
	}
	return nil
}

// DisconnectFromNSQLookupd stops querying a lookup. The last one cannot be removed.
func (c *Consumer) DisconnectFromNSQLookupd(address string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.mesh
	switch {
	case !slices.Contains(m.Lookups, address):
		return nsq.ErrNotConnected
	case len(m.Lookups) == 1:
		return fmt.Errorf("cannot disconnect from only remaining nsqlookupd HTTP address %s", address)
	}
	m.Lookups = slices.DeleteFunc(slices.Clone(m.Lookups), func(a string) bool { return a == address })
	_, err := c.follow(m)
	return err
}

// Follow connects to all nodes of a mesh that have the topic, now or later. It does not wait for them.
func (c *Consumer) Follow(m Mesh) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unfollow != nil {
		return ErrFollowing
	}
	_, err := c.follow(m)
	return err
}

// follow starts a watcher for m and stops the previous one. c.mu is held.
func (c *Consumer) follow(m Mesh) (*watch.Watcher, error) {
	if err := c.begin(); err != nil {
		return nil, err
	}
	own := m
	if own.Log == nil {
		own.Log = c.log()
	}
	w, err := watch.New(own, c.topic, c.onReport)
	if err != nil {
		return nil, err
	}
	w.Poll = c.config.LookupdPollInterval
	if c.config.LookupdAuthorization {
		w.Secret = c.config.AuthSecret
	}
	if c.unfollow != nil {
		c.unfollow()
	}
	c.mesh = m
	ctx, cancel := context.WithCancel(c.ctx)
	c.unfollow = cancel
	context.AfterFunc(ctx, w.Start())
	return w, nil
}

// onReport adds links to the nodes listed for the topic, and schedules the end of links to nodes that are not.
func (c *Consumer) onReport(r *watch.Report) {
	t := r.Find(c.topic)
	if t == nil {
		return
	}
	var listed []string
	for i := range t.Producers {
		listed = append(listed, t.Producers[i].Address())
	}
	c.mu.Lock()
	filter := c.filter
	c.mu.Unlock()
	if filter != nil {
		listed = filter.Filter(listed)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return
	}
	for _, address := range listed {
		if c.links[address] == nil {
			l := c.addLink(address)
			l.discovered = true
			c.running.Go(func() {
				s, err := c.subscribe(l)
				close(l.tried)
				if err != nil && l.ctx.Err() == nil {
					c.log().Error("failed to connect", "node", l.address, "err", err)
				}
				c.running.Go(func() { c.stayConnected(l, s) }) // a new goroutine, so that the stack is small again
			})
		}
	}
	for _, l := range c.links {
		switch {
		case !l.discovered:
		case slices.Contains(listed, l.address):
			if l.endTimer != nil {
				l.endTimer.Stop()
				l.endTimer = nil
			}
		case t.Deleted:
			c.removeLink(l)
		case r.Stock && c.connectedTo(l.address): // a lookup may be wrong
		case l.endTimer == nil:
			l.endTimer = time.AfterFunc(unlistedGrace, func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				if l.endTimer != nil && !(r.Stock && c.connectedTo(l.address)) { // it may have connected since the report
					c.removeLink(l)
				}
				l.endTimer = nil
			})
		}
	}
}

// connectedTo reports whether there is a connection to address. c.mu is held.
func (c *Consumer) connectedTo(address string) bool {
	return slices.ContainsFunc(c.subscriptions, func(s *subscription) bool { return s.address == address })
}
