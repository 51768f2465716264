// Package move takes a log with its cursors to another journal, on this node or another one. So each message is stored
// once there, and keeps its state in each channel.
//
//	copy.go      copies logs while they are in use, and then the rest with the cursors
//	reserve.go   the disks reserve space first
//	source.go    the side that gives a log, for a drain or a safer policy
//	target.go    the side that takes it
//	step.go      what they say to each other
//	reconcile.go moves less safe logs, and ends the moves that a crash has interrupted
//
// A handover uses the first two for all logs of a home, and decides by the record of that home. Any other copy becomes
// a log of its own beside those of the target, and one write there decides:
//
//	step       original   copy       after a crash
//	offer      in use     Arriving   the copy is dropped, and the move begins again
//	append     in use     Arriving   the same
//	complete   Leaving    Arrived    the source asks whether the copy has arrived, and if not uses the original again
//	forget     dropped    AtRest     the copy stays for a while even if it is empty
package move

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Options configures a Mover.
type Options struct {
	Broker   *queue.Broker
	Journals *durable.Journals
	Peers    *peers.Peers

	// AvoidsLeading reports whether this node expects no replicated journal, as a sidecar or with a slow disk.
	AvoidsLeading func() bool

	// Space returns the free bytes of the disk, and how many of them are its reserve.
	Space func() (free, reserve int64)

	// MayHaveCopy is false for a node that certainly has no copy of a replicated journal.
	MayHaveCopy func(node, journal string) bool

	// Targets returns the other nodes that may take a log of a topic, the best first.
	Targets func(topic string) peers.Members

	// Pacer and Stalls regulate the logs that go to those nodes, together with other backlogs.
	Pacer  *transfer.Pacer
	Stalls *transfer.Stalls

	// Admit returns an error if this node must not take messages that need some safety.
	Admit func(topic string, safety policy.Safety, batch []message.Message) error

	// ShareDeletes returns once a node has applied the known deletes of a topic, and may create the given channels.
	ShareDeletes func(ctx context.Context, node, topic string, channels []string) error

	// Open returns a topic for a log that arrives, and creates it and those of the channels that are not deleted.
	Open func(topic string, channels ...string) (*queue.Topic, error)

	// PassOrigins tells a node where the dead letters among some messages come from.
	PassOrigins func(ctx context.Context, to peers.Member, topic string, batch []message.Message) error

	Log *slog.Logger
}

// Mover moves the logs of a node, and takes those of others.
type Mover struct {
	o            Options
	reservations reservations

	// started is when the node started.
	started time.Time

	// wake makes Run look for topics that have changed.
	wake chan struct{}

	// slots is a semaphore for the moves from this node that run at once.
	slots chan struct{}

	// topics maps the name of each topic to its *state.
	topics sync.Map
}

// state is what this node is doing about the logs of a topic.
type state struct {
	// sourceMu is held while logs of the topic leave, so that they go one at a time and in order.
	sourceMu sleep.Mutex

	// targetMu is held during each step of a log that arrives. It guards lastStep.
	targetMu sleep.Mutex

	// lastStep holds the time of the latest step of each incoming move, by its id. sweep drops a copy
	// whose source has gone silent.
	lastStep map[string]time.Time

	// busy is set while a goroutine runs reconcile for the topic.
	busy atomic.Bool

	// changed is set if the topic has changed since reconcile last checked it.
	changed atomic.Bool

	// eviction is the pending request of Evict, or nil. reconcile takes it for a single attempt.
	eviction atomic.Pointer[Eviction]

	// progress tells operators what remains to be copied, or why the move waits. It is nil while
	// nothing moves.
	progress atomic.Pointer[api.Move]
}

// Location names a journal, and for a local one also its node. Without a journal, the target node chooses one.
type Location struct{ Node, Journal string }

// maxMoves limits the moves that one node runs at once.
const maxMoves = 16

// New returns the Mover of a node, which answers other nodes from now on.
func New(o Options) *Mover {
	m := &Mover{o: o, started: time.Now(), wake: make(chan struct{}, 1), slots: make(chan struct{}, maxMoves)}
	m.reservations = reservations{space: o.Space, byMove: map[string]reservation{}}
	o.Journals.OnMovePending = func(t *queue.Topic) { m.schedule(t.Name()) }
	stepCall.Handle(o.Peers, m.answerStep)
	reserveCall.Handle(o.Peers, m.reservations.answer)
	return m
}

func (m *Mover) stateOf(topic string) *state {
	s, _ := m.topics.LoadOrStore(topic, &state{lastStep: map[string]time.Time{}})
	return s.(*state)
}

// Progress describes the move of a topic's messages from this node. It is nil if there is none.
func (m *Mover) Progress(topic string) *api.Move {
	if s, known := m.topics.Load(topic); known {
		return s.(*state).progress.Load()
	}
	return nil
}

// Obstacle describes a move that waits because of an error. It is nil without one.
func Obstacle(err error) *api.Move {
	if err == nil {
		return nil
	}
	return &api.Move{Obstacle: err.Error(), NoRoom: errors.Is(err, errNoRoom)}
}

// nodesOf returns the members that may have a replica of a journal, whether they are up or not.
func (m *Mover) nodesOf(p Location) peers.Members {
	return m.o.Peers.Members().Where(func(n peers.Member) bool {
		return n.ID == p.Node || (!durable.IsLocal(p.Journal) && !n.NoReplicas && m.o.MayHaveCopy(n.ID, p.Journal))
	})
}

// idAt returns the prefix of the ids of moves that begin at a time. Ids sort by time.
func idAt(now int64) string { return fmt.Sprintf("%016x", now) }

func (m *Mover) newID() string { return idAt(m.o.Broker.Clock().Now()) + rand.Text()[:8] }
