// Package relay gives messages that wait on one node to consumers on another. The node that has them stays their owner: it
// counts attempts, runs timeouts, and gets every FIN, REQ and TOUCH.
//
// A node with consumers of a channel opens a stream to each owner of the topic and subscribes to the channel, once. From then on an owner
// sends an offer only when messages are waiting and none of its own consumers is ready. The other node then pulls as many messages as its
// consumers have room for, whenever they have room, until the owner has no more. So with consumers ready everywhere nothing is sent, and a
// consumer never gets more than it asked for.
//
//	consumer's node                owner
//	    subscribe  ───────────────▶
//	               ◀───────────────  offer       messages wait, nobody here is ready
//	    pull n     ───────────────▶
//	               ◀───────────────  messages    up to n, and whether there are more
//	    answers    ───────────────▶              FIN, REQ, TOUCH
//	               ◀───────────────  received    so answers are sent again when a stream breaks in between
//
// upstream.go and source.go are the consumer's side, downstream.go, outlet.go and loop.go are the owner's.
//
// This package is a part of the program and may change.
package relay

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// Purpose names the streams of this protocol between nodes.
const Purpose = "relay"

// Options configure a Relay.
type Options struct {
	Broker *queue.Broker

	// Owners returns the other live nodes that have a topic.
	Owners func(topic string) []string
	// Peers returns the distance to each other node that relays: 0 for the same zone, 1 for the same region, otherwise 2.
	Peers func() map[string]int
	// Changed receives when the results of Owners, Peers or Allowed may have changed.
	Changed <-chan struct{}

	// Channel returns the channel for consumers on another node, and creates it if it is missing.
	Channel func(topic, channel string) (*queue.Channel, error)
	// Allowed reports whether messages of a topic may be relayed.
	Allowed func(topic string) bool
	// Harms reports whether a subscription to a channel would make a node drop messages. Nil is never.
	Harms func(node, channel string) bool

	Dial   func(ctx context.Context, node string) (net.Conn, error)
	Listen net.Listener            // for streams of other nodes
	Peer   func(c net.Conn) string // the node at the other end of an accepted stream

	MaxMsgSize int64
	Log        *slog.Logger
}

// Relay runs both sides of the protocol for one node.
type Relay struct {
	o      Options
	topics map[string]bool // those that may have local consumers, so that all others cost nothing; only Run uses it

	mu        sync.Mutex
	upstreams map[string]*upstream // by node
	sources   map[channelName]*source
	refused   chan struct{} // receives a while after an owner has ended a subscription

	ownerMu  sync.Mutex
	sessions map[string]*session // by node whose consumers get messages of this one
	outlets  map[*queue.Channel]*outlet

	traffic traffic
}

const distances = 3 // number of values that Options.Peers returns

type channelName struct{ topic, channel string }

// New returns a relay that does nothing before Run.
func New(o Options) *Relay {
	return &Relay{
		o: o, topics: map[string]bool{},
		upstreams: map[string]*upstream{}, sources: map[channelName]*source{}, refused: make(chan struct{}, 1),
		sessions: map[string]*session{}, outlets: map[*queue.Channel]*outlet{},
		traffic: traffic{all: map[trafficKey]*Traffic{}},
	}
}

const (
	checkPeriod  = 5 * time.Second // how often streams are checked for silence, and closed if they are of no more use
	refusedDelay = time.Second     // before subscribing again after the owner ended a subscription, maybe permanently

	// After each connect Run rests four times as long as that took, but at most maxRest. So while thousands of consumers arrive,
	// it handles many at once, with a fifth of a core.
	maxRest = 100 * time.Millisecond
)

// Run relays until ctx ends.
func (r *Relay) Run(ctx context.Context) error {
	watch := r.o.Broker.Watch()
	defer watch.Close()
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { r.serve(ctx) })
	check := time.NewTicker(checkPeriod)
	defer check.Stop()
	for _, t := range r.o.Broker.Topics() {
		r.topics[t.Name()] = true
	}
	for {
		for _, name := range watch.Names() {
			r.topics[name] = true
		}
		began := time.Now()
		r.connect(ctx, &running)
		sleep.For(ctx, min(4*time.Since(began), maxRest))
		select {
		case <-ctx.Done():
			return nil
		case <-watch.C():
		case <-r.o.Changed:
		case <-r.refused:
		case <-check.C:
			r.check()
			r.closeStreamsOfDead()
			r.forgetDeleted()
		}
	}
}

// check ends streams that do not answer, and upstreams that nobody needs.
func (r *Relay) check() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for node, u := range r.upstreams {
		u.closeIfSilent()
		if u.unneeded() && !r.holdsMessagesOf(u) {
			u.cancel()
			delete(r.upstreams, node)
		}
	}
}

// holdsMessagesOf reports whether local consumers hold messages of an owner, which still needs their answers. r.mu is held.
func (r *Relay) holdsMessagesOf(u *upstream) bool {
	for _, s := range r.sources {
		if s.has(u) {
			return true
		}
	}
	return false
}

// connect subscribes each channel that has local consumers at the owners of its topic, and ends all other subscriptions.
func (r *Relay) connect(ctx context.Context, running *sync.WaitGroup) {
	wanted := map[string]map[channelName]subscription{}
	peers := r.o.Peers()
	r.mu.Lock()
	defer r.mu.Unlock()
	consumed := map[channelName]bool{}
	for topic := range r.topics {
		channels := r.consumedChannels(topic)
		if len(channels) == 0 {
			delete(r.topics, topic) // the watch names it again with its first consumer
			continue
		}
		var owners []string
		if r.o.Allowed(topic) {
			owners = r.o.Owners(topic)
		}
		for _, c := range channels {
			name := channelName{topic, c.Name()}
			s := r.sources[name]
			if s == nil || s.channel != c {
				s = &source{relay: r, channel: c}
				r.sources[name] = s
			}
			consumed[name] = true
			one := subscription{name, s, c.LocalConsumers().Timeout + answerTime}
			for _, node := range owners {
				if _, relays := peers[node]; !relays || r.o.Harms != nil && r.o.Harms(node, c.Name()) {
					continue
				}
				if wanted[node] == nil {
					wanted[node] = map[channelName]subscription{}
				}
				wanted[node][name] = one
			}
		}
	}
	maps.DeleteFunc(r.sources, func(name channelName, s *source) bool { return !consumed[name] && s.retire() })
	for node, channels := range wanted {
		u := r.upstreams[node]
		if u == nil {
			ctx, cancel := context.WithCancel(ctx)
			u = newUpstream(r, node, peers[node], cancel)
			r.upstreams[node] = u
			running.Go(func() { u.run(ctx) })
		}
		u.subscribe(channels)
	}
	for node, u := range r.upstreams {
		if wanted[node] == nil {
			u.subscribe(nil)
		}
	}
}

// consumedChannels returns the channels of a topic whose local consumers take relayed messages.
func (r *Relay) consumedChannels(topic string) []*queue.Channel {
	t := r.o.Broker.FindTopic(topic)
	if t == nil {
		return nil
	}
	return slices.DeleteFunc(t.Channels(), func(c *queue.Channel) bool { return c.LocalConsumers().Relayed == 0 })
}
