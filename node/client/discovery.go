package client

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/client/watch"
)

// unlistedGrace is how long the connection to a node stays open after a mesh stops listing it.
const unlistedGrace = 3 * time.Second

// Mesh holds the lookup addresses of a mesh and the client's location.
type Mesh = watch.Mesh

// newWatcher returns a watcher with the settings that config has for lookups.
func newWatcher(m Mesh, topic string, config *nsq.Config, log *slog.Logger, onReport func(*watch.Report)) (*watch.Watcher, error) {
	m.Log = cmp.Or(m.Log, log)
	w, err := watch.New(m, topic, onReport)
	if err == nil {
		w.Configure(config)
	}
	return w, err
}

// discovery finds the nodes of a consumer. Guarded by the consumer's lock.
type discovery struct {
	mesh Mesh

	// watcher follows the lookups in mesh, until unfollow is called. Both are nil without lookups.
	watcher  *watch.Watcher
	unfollow context.CancelFunc

	// filter may change the addresses that lookups return. It is nil unless the program has set one.
	filter nsq.DiscoveryFilter

	// refilter makes the filter run again after a poll interval in which a mesh has reported no change.
	refilter *time.Timer
}

// SetBehaviorDelegate takes an nsq.DiscoveryFilter, which may change the addresses that lookups return. It is called when they change,
// and about every LookupdPollInterval.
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
	if alreadyWatched := len(addresses) > 0 && len(m.Lookups) == len(c.mesh.Lookups); alreadyWatched {
		defer c.mu.Unlock()
		return c.begin()
	}
	watching, err := c.follow(m)
	w := c.watcher
	c.mu.Unlock()
	if err != nil {
		return err
	}
	sleep.Until(watching, w.Tried)
	c.mu.Lock()
	links := slices.Collect(maps.Values(c.links))
	c.mu.Unlock()
	for _, l := range links {
		sleep.Until(l.ctx, l.tried)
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
	m.Lookups = without(slices.Clone(m.Lookups), address)
	_, err := c.follow(m)
	return err
}

// Follow connects to all nodes of a mesh that have the topic, now or later. It does not wait for them.
func (c *Consumer) Follow(m Mesh) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watcher != nil {
		return ErrFollowing
	}
	m.HTTP = cmp.Or(m.HTTP, c.mesh.HTTP)
	_, err := c.follow(m)
	return err
}

// follow starts a watcher for m and stops the previous one. It returns the context of the new one. c.mu is held.
func (c *Consumer) follow(m Mesh) (context.Context, error) {
	if err := c.begin(); err != nil {
		return nil, err
	}
	w, err := newWatcher(m, c.topic, &c.config, c.log(), c.onReport)
	if err != nil {
		return nil, err
	}
	if c.unfollow != nil {
		c.unfollow()
	}
	ctx, cancel := context.WithCancel(c.ctx)
	c.mesh, c.watcher, c.unfollow = m, w, cancel
	context.AfterFunc(ctx, w.Start())
	return ctx, nil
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
			c.startLink(address).discovered = true
		}
	}
	for _, l := range c.links {
		switch {
		case !l.discovered:
		case slices.Contains(listed, l.address):
			l.listed, l.stopping = true, r.Stopping
			stopTimer(&l.endTimer)
		case t.Deleted:
			c.removeLink(l)
		case r.Stock: // another lookup may list it, so the link ends only with its connection
		case l.stopping: // it waits for the running jobs, and ends the connection itself
		default:
			c.unlist(l)
		}
	}
	// A mesh reports only changes, but the filter must be called at every poll interval, as with a stock lookup.
	stopTimer(&c.refilter)
	if w := c.watcher; filter != nil && !r.Stock {
		c.refilter = time.AfterFunc(c.config.LookupdPollInterval, func() { w.Refresh(c.ctx) })
	}
}

func stopTimer(t **time.Timer) {
	if *t != nil {
		(*t).Stop()
		*t = nil
	}
}

// unlist ends a link unless its node is listed again soon: a lookup that has just started may not know all nodes yet. c.mu is held.
func (c *Consumer) unlist(l *link) {
	l.listed = false
	if l.endTimer == nil {
		l.endTimer = time.AfterFunc(unlistedGrace, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			if l.endTimer != nil {
				c.removeLink(l)
			}
		})
	}
}

// stillListed asks the lookups before a discovered node is dialled again, and ends the link if they no longer list it. The connection
// may have ended because the topic was deleted, and SUB would create it again. If no lookup answers, the node is tried nevertheless.
func (c *Consumer) stillListed(l *link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !l.discovered {
		return true
	}
	l.listed = false // onReport sets it again during Refresh, if a lookup lists the node
	var asked *watch.Watcher
	for answered := false; !answered && asked != c.watcher; { // repeats only if the watcher was replaced meanwhile
		asked = c.watcher
		c.mu.Unlock()
		answered = asked.Refresh(l.ctx)
		c.mu.Lock()
		if answered && !l.listed {
			c.removeLink(l)
		}
	}
	return l.ctx.Err() == nil
}
