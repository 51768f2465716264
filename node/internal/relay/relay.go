// Package relay gives messages that wait on one node to consumers on another. The node that has them
// stays their source node: it counts attempts, runs timeouts, and gets every FIN, REQ and TOUCH.
//
// A node with consumers of a channel opens a stream to each source node of the topic and subscribes
// to the channel, once. A source node sends an offer when its channel has granted that node messages,
// because they would start sooner there, or when none of its own consumers has room. The other node
// then pulls as many messages as its consumers have room for, whenever they have room, until the
// source node has no more for it. So with free consumers everywhere nothing is sent, and a consumer
// never gets more than it asked for.
//
//	consumer's node                source node
//	    subscribe  ───────────────▶
//	               ◀───────────────  offer       there are messages for you; repeated while they wait, with how long they have
//	    pull n     ───────────────▶              with the load of the consumers
//	               ◀───────────────  messages    up to n, and whether there are more
//	    answers    ───────────────▶              FIN, REQ, TOUCH; before those of failed messages, which worker has failed them and why
//	               ◀───────────────  received    so answers are sent again when a stream breaks in between
//	    load       ───────────────▶              in place of a pull if there is no room, and when the load has fallen much
//	               ◀───────────────  processes   before an offer, if those of the source node's consumers have changed
//	    progress   ◀──────────────▶  progress    a process has answered a message that took long; see siblings.go
//
// For each channel, the two nodes go through these states. The source node keeps its state in a
// remoteConsumer:
//
//	state    fields          event                                   sends              next state
//	quiet    !offered        the node is granted messages, or        offer              offered
//	                         messages find no consumer here
//	offered  offered         the backlog grows older                 offer              offered
//	                         a pull comes                                               pulled
//	pulled   pulled > 0      messages are in memory, and more wait   messages, more     offered
//	                         no more wait                            messages           quiet
//	                         they are still on disk after diskWait   none, more         offered
//	any                      the node opens a new stream                                quiet
//
// The consumer's node keeps one state for each source node in its source, and pulls from one source
// node at a time:
//
//	state    fields          event                                   sends              next state
//	quiet    not listed      an offer comes                                             offered
//	offered  hasMessages     consumers have room, or it is its turn  pull               pulling
//	                         they have none                          load, once         offered
//	pulling  pulling         messages come, and more wait                               offered, last in line
//	                         messages come, and no more wait                            drained
//	                         nothing comes within pullTimeout                           overdue
//	overdue  in overdue      messages come                                              as from pulling
//	drained  !hasMessages    the load falls much                     load               drained, or quiet if idle
//	                         an offer comes                                             offered
//	any                      the stream or the subscription ends                        quiet
//
// A source node that underrates a load finds out at its next offer, so a rising load is never sent by
// itself.
//
// planner.go, upstream.go, source.go and sourcenodes.go are the consumer's side, downstream.go and
// outlet.go are the source node's. On a topic with many nodes only a few subscribe at each source
// node: see choice.go and ring.go.
package relay

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Purpose names the streams of this protocol between nodes.
const Purpose = "relay"

// Options configure a Relay. Each field is required, unless it says what nil or 0 means.
type Options struct {
	Broker *queue.Broker

	// Node is the id of this node.
	Node string

	// Board carries the nodes' announcements for wide topics, which are on too many nodes to subscribe
	// at each. With nil, a channel subscribes at all source nodes, however many.
	Board Board

	// Owners returns the other live nodes that have a topic.
	Owners func(topic string) []string
	// Peers returns the distance to each other node that relays: 0 for the same zone, 1 for the same region, otherwise 2.
	Peers func() map[string]int

	// Changed receives when the results of Owners, Peers or Allowed may have changed. Nil is never.
	Changed <-chan struct{}

	// Changes returns which results of Owners, Peers and Allowed may have changed since its last
	// call. With nil, each signal on Changed stands for all of them.
	Changes func() Changes

	// Forgotten reports whether a node is gone for good, so that its counters can go too. Nil is never.
	Forgotten func(node string) bool

	// Channel returns the channel for consumers on another node, and creates it if it is missing.
	Channel func(topic, channel string) (*queue.Channel, error)
	// Allowed reports whether messages of a topic may be relayed.
	Allowed func(topic string) bool

	// Dial opens a stream to another node.
	Dial func(ctx context.Context, node string) (net.Conn, error)

	// Listen accepts the streams that other nodes open.
	Listen net.Listener

	// Peer returns the id of the node at the other end of an accepted stream.
	Peer func(c net.Conn) string

	// MaxMsgSize is the largest message body in bytes, from which the limit on frames follows. Any
	// value below 32 MiB, including 0, counts as 32 MiB.
	MaxMsgSize int64

	Log *slog.Logger // must not be nil
}

// Changes says what may have changed in the mesh.
type Changes struct {
	// Topics lists those for which the result of Options.Owners may have changed.
	Topics []string

	// Policies lists the topics whose policies may have changed.
	Policies []string

	// Peers is set if the result of Options.Peers may have changed.
	Peers bool

	// All is set if anything may have changed, so that every topic is visited.
	All bool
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
	o       Options
	planner planner

	// mu guards the side that gets messages: upstreams, sources and refused.
	mu sync.Mutex

	// upstreams has the connection to each source node. Only Run changes it, and so reads it without
	// the lock.
	upstreams map[string]*upstream

	// sources has, for each channel with consumers, the source that pulls other nodes' messages for
	// it. A source outlasts the consumers while the channel holds relayed messages.
	sources map[channelName]*source

	// refused has the channels whose subscription a source node has ended, and that are to subscribe
	// again.
	refused dirty.Set

	// retry wakes Run refusedDelay after another node has refused or ended a subscription, so that
	// the channels in refused subscribe again.
	retry chan struct{}

	// downstreamMu guards the side that gives messages: sessions and outlets.
	downstreamMu sync.Mutex

	// sessions has one for each node that gets messages from this one.
	sessions map[string]*session

	// outlets has one for each channel to which another node is subscribed.
	outlets map[*queue.Channel]*outlet

	// traffic counts, for each channel, the messages received from and sent to each other node.
	traffic traffic
}

const distances = 3 // number of values that Options.Peers returns

type channelName struct{ topic, channel string }

// New returns a relay that does nothing before Run.
func New(o Options) *Relay {
	if o.Board == nil {
		o.Board = noBoard{}
	}
	if o.Changes == nil {
		o.Changes = func() Changes { return Changes{All: true} }
	}
	if o.Forgotten == nil {
		o.Forgotten = func(string) bool { return false }
	}
	r := &Relay{
		o:         o,
		upstreams: map[string]*upstream{}, sources: map[channelName]*source{}, retry: make(chan struct{}, 1),
		sessions: map[string]*session{}, outlets: map[*queue.Channel]*outlet{},
		traffic: traffic{all: map[trafficKey]*Traffic{}},
	}
	r.planner = planner{
		relay: r, topics: map[string]*topicPlan{}, pending: map[*channelPlan]bool{},
		announcer: announcer{relay: r, channels: map[*queue.Channel]*announced{}},
	}
	return r
}

const (
	// checkPeriod is how often unused streams and those of dead nodes are closed. A shorter one makes
	// a consumer that reconnects open them again, and leaves a new node less time to become known.
	checkPeriod = 5 * time.Second

	// refusedDelay is the pause before a subscription that a source node has ended is tried again.
	// The refusal may be permanent, so a shorter one would spin. A longer one leaves messages
	// waiting.
	refusedDelay = time.Second

	// maxRest limits the pause of Run after an update in a small mesh. A longer pause handles more
	// changes together, and makes new consumers wait.
	maxRest = 100 * time.Millisecond

	// A new source node makes each of its topics list all source nodes again, and in a large mesh
	// some node changes all the time. So Run rests longer for each beyond manyPeers.
	manyPeers   = 30
	restPerPeer = 500 * time.Microsecond
)

// Run relays until ctx ends. After each update of the subscriptions it rests, longer in a large mesh, so that many
// changes are handled together.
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
	polls := time.NewTicker(pollPeriod) // costs nothing while nobody waits for it
	defer polls.Stop()
	p := &r.planner
	p.start = func(node string, distance int) *upstream {
		ctx, cancel := context.WithCancel(ctx)
		u := newUpstream(r, node, distance, cancel)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.upstreams[node] = u
		running.Go(func() { u.run(ctx) })
		return u
	}
	p.announcer.announce()
	p.follow(Changes{All: true})
	for ctx.Err() == nil {
		if len(p.due) > 0 {
			began := time.Now()
			p.update()
			rest := min(4*time.Since(began), maxRest) // so that updates use about a fifth of a core
			extraPeers := max(0, len(p.peers)-manyPeers)
			sleep.For(ctx, rest+restPerPeer*time.Duration(extraPeers))
		}
		r.awaitChange(ctx, watch, check.C, polls.C)
		p.due.Merge(watch.Take())
	}
	return nil
}

// awaitChange waits for the next event, or the end of ctx, and passes it to the planner.
func (r *Relay) awaitChange(ctx context.Context, watch *queue.Watch, checks, polls <-chan time.Time) {
	p := &r.planner
	if len(p.announcer.channels) == 0 {
		polls = nil // only wide topics need polling
	}
	select {
	case <-ctx.Done():
	case <-watch.C():
	case <-r.o.Changed:
		p.follow(r.o.Changes())
		p.due.Merge(r.takeRefused()) // the source node may have the topic again
	case <-r.retry:
		p.due.Merge(r.takeRefused())
	case <-checks:
		r.check()
		r.closeStreamsOfDead()
		r.forgetGone()
	case <-polls:
		p.poll()
	}
}

// retryLater makes Run subscribe a channel again if it still has consumers.
func (r *Relay) retryLater(name channelName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refused.Add(name.topic, name.channel)
	time.AfterFunc(refusedDelay, func() { sleep.Signal(r.retry) })
}

func (r *Relay) takeRefused() dirty.Set {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refused.Take()
}

// check drops the idle sources of channels without consumers. It also closes the connection to each
// node from which no channel wants messages, unless that node is still owed answers.
func (r *Relay) check() {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.sources, func(name channelName, s *source) bool { return !r.planner.consumes(name) && s.retire() })
	for node, u := range r.upstreams {
		if u.unneeded() && !r.holdsMessagesOf(u) {
			u.cancel()
			delete(r.upstreams, node)
		}
	}
}

// holdsMessagesOf reports whether local consumers hold messages of a source node, which still needs
// their answers. r.mu is held.
func (r *Relay) holdsMessagesOf(u *upstream) bool {
	for _, s := range r.sources {
		if s.has(u) {
			return true
		}
	}
	return false
}

// sourceOf finds or creates the source that pulls other nodes' messages for a channel. A source outlasts the channel's
// consumers for as long as it holds messages.
func (r *Relay) sourceOf(name channelName, c *queue.Channel) *source {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.sources[name]
	if s == nil || s.channel != c {
		s = &source{relay: r, channel: c}
		r.sources[name] = s
	}
	return s
}
