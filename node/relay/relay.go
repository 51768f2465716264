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
// upstream.go and source.go are the consumer's side, downstream.go, outlet.go and loop.go are the owner's. On a topic with many
// nodes only a few subscribe at each owner: see choice.go.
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
	Node   string // the id of this one
	Board  Board  // nil subscribes at all owners, however many there are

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
	// Deprecated: Harms is ignored. No subscription makes a node drop messages.
	Harms func(node, channel string) bool

	Dial   func(ctx context.Context, node string) (net.Conn, error)
	Listen net.Listener            // for streams of other nodes
	Peer   func(c net.Conn) string // the node at the other end of an accepted stream

	MaxMsgSize int64
	Log        *slog.Logger
}

// Board holds a note of each node, which all others can read.
type Board interface {
	Announce(text string)   // replaces this node's note; an empty text removes it
	Notes() map[string]Note // by node
	Version() uint64        // changes when Notes may have; it is called several times a second
}

type noBoard struct{}

func (noBoard) Announce(string)        {}
func (noBoard) Notes() map[string]Note { return nil }
func (noBoard) Version() uint64        { return 0 }

// Relay runs both sides of the protocol for one node.
type Relay struct {
	o Options

	// Only Run uses these.
	topics    map[string]bool     // those that may have local consumers, so that all others cost nothing
	choices   map[*source]*choice // of the channels with such consumers
	announcer announcer
	version   uint64 // of the notes that the choices know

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
	if o.Board == nil {
		o.Board = noBoard{}
	}
	r := &Relay{
		o: o, topics: map[string]bool{},
		upstreams: map[string]*upstream{}, sources: map[channelName]*source{}, refused: make(chan struct{}, 1),
		sessions: map[string]*session{}, outlets: map[*queue.Channel]*outlet{},
		traffic: traffic{all: map[trafficKey]*Traffic{}},
	}
	r.announcer.relay = r
	return r
}

const (
	checkPeriod  = 5 * time.Second // how often streams are checked for silence, and closed if they are of no more use
	refusedDelay = time.Second     // before subscribing again after the owner ended a subscription, maybe permanently

	// After each connect Run rests four times as long as that took, but at most maxRest. So while thousands of consumers arrive,
	// it handles many at once, with a fifth of a core.
	maxRest = 100 * time.Millisecond

	// A connect visits every node, and in a large mesh some node changes all the time. So Run rests longer for each beyond manyPeers.
	manyPeers   = 30
	restPerPeer = 500 * time.Microsecond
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
	looks := time.NewTicker(lookPeriod) // costs nothing while nobody waits for it
	defer looks.Stop()
	for ctx.Err() == nil {
		for _, name := range watch.Names() {
			r.topics[name] = true
		}
		began := time.Now()
		peers := r.o.Peers()
		r.connect(ctx, peers, &running)
		sleep.For(ctx, min(4*time.Since(began), maxRest)+restPerPeer*time.Duration(max(0, len(peers)-manyPeers)))
		r.awaitChange(ctx, watch, check.C, looks.C)
	}
	return nil
}

// awaitChange returns when other subscriptions may be needed, or ctx has ended.
func (r *Relay) awaitChange(ctx context.Context, watch *queue.Watch, checks, looks <-chan time.Time) {
	if len(r.announcer.channels) == 0 {
		looks = nil
	}
	for {
		select {
		case <-ctx.Done():
		case <-watch.C():
		case <-r.o.Changed:
		case <-r.refused:
		case <-checks:
			r.check()
			r.closeStreamsOfDead()
			r.forgetDeleted()
		case <-looks:
			if !r.look() {
				continue
			}
		}
		return
	}
}

// look follows the channels of wide topics, and reports whether other subscriptions may be needed.
func (r *Relay) look() (changed bool) {
	r.announcer.look()
	for s, c := range r.choices {
		changed = c.look(s.channel.WantsRelayed) || changed
	}
	return changed || len(r.choices) > 0 && r.o.Board.Version() != r.version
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

// connect subscribes each channel that has local consumers at the chosen owners of its topic, and ends all other subscriptions.
func (r *Relay) connect(ctx context.Context, peers map[string]int, running *sync.WaitGroup) {
	r.announcer.findChannels(peers)
	r.announcer.announce()
	r.mu.Lock()
	defer r.mu.Unlock()
	wanted := r.wantedSubscriptions(peers)
	maps.DeleteFunc(r.sources, func(_ channelName, s *source) bool { return r.choices[s] == nil && s.retire() })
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

// wantedSubscriptions brings r.choices up to date, and returns their subscriptions by owner. r.mu is held.
func (r *Relay) wantedSubscriptions(peers map[string]int) map[string]map[channelName]subscription {
	wanted, choices := map[string]map[channelName]subscription{}, map[*source]*choice{}
	r.version = r.o.Board.Version()
	readNotes := sync.OnceValue(r.o.Board.Notes)
	for topic := range r.topics {
		channels := r.consumedChannels(topic)
		if len(channels) == 0 {
			delete(r.topics, topic) // the watch names it again with its first consumer
			continue
		}
		owners := r.ownersAmong(peers, topic)
		for _, c := range channels {
			name := channelName{topic, c.Name()}
			s := r.sources[name]
			if s == nil || s.channel != c {
				s = &source{relay: r, channel: c}
				r.sources[name] = s
			}
			var notes map[string]Note
			if r.announcer.channels[c] != nil {
				notes = readNotes()
			}
			choices[s] = r.choiceOf(name, s)
			one := subscription{name, s, c.LocalConsumers().Timeout + answerTime}
			for _, node := range choices[s].choose(owners, notes, peers) {
				if wanted[node] == nil {
					wanted[node] = map[channelName]subscription{}
				}
				wanted[node][name] = one
			}
		}
	}
	r.choices = choices
	return wanted
}

// ownersAmong returns the other nodes that have a topic and relay it.
func (r *Relay) ownersAmong(peers map[string]int, topic string) (owners []string) {
	if !r.o.Allowed(topic) {
		return nil
	}
	for _, node := range r.o.Owners(topic) {
		if _, relays := peers[node]; relays {
			owners = append(owners, node)
		}
	}
	return owners
}

// choiceOf returns the choice of a source, or a new one if its channel had no consumers.
func (r *Relay) choiceOf(name channelName, s *source) *choice {
	if c := r.choices[s]; c != nil {
		return c
	}
	return &choice{self: r.o.Node, hash: name.hash(), began: time.Now(), usage: func(owner string) (uint64, bool) {
		return r.traffic.received(name, owner), s.has(r.upstreams[owner]) // only Run changes upstreams
	}}
}

// consumedChannels returns the channels of a topic whose local consumers take relayed messages.
func (r *Relay) consumedChannels(topic string) []*queue.Channel {
	t := r.o.Broker.FindTopic(topic)
	if t == nil {
		return nil
	}
	return slices.DeleteFunc(t.Channels(), func(c *queue.Channel) bool { return c.LocalConsumers().Relayed == 0 })
}
