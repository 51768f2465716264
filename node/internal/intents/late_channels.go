package intents

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A channel gets all that is published after its creation, on every node. Its create or first subscription waits for
// each node until that answers, or has been silent for a second. A node that has not answered has then missed the
// creator for as long, and so is in doubt. It keeps what it takes, also when that is finished, until it has caught up
// with all permanent nodes. A channel that arrives meanwhile begins at its creation time.

const (
	// doubtLife is how long a publish relies on the last look at the members.
	doubtLife = 10 * time.Millisecond

	// settleTime is how long all nodes must be in touch before kept messages go. In a large mesh, their channels
	// take a moment to reach this node's neighbours.
	settleTime = 3 * time.Second
)

// LateChannels decides when this node may lack a channel, and when the messages that it has kept for that may go.
type LateChannels struct {
	broker *queue.Broker
	peers  *peers.Peers
	keeper *ChannelKeeper

	// caughtUp is when the last catch-up with all nodes began, or nil.
	caughtUp atomic.Pointer[time.Time]

	// inDoubt is the result of the last look. It holds until nextLook, which counts from began.
	inDoubt  atomic.Bool
	nextLook atomic.Int64
	began    time.Time

	// mayKeep spares Run the walk through all topics while none keeps messages.
	mayKeep atomic.Bool
}

// MayExist reports whether another node may have a channel of which this one cannot know. Each durable publish asks.
func (l *LateChannels) MayExist() bool {
	if now := time.Since(l.began); int64(now) >= l.nextLook.Load() {
		l.inDoubt.Store(l.look())
		const lookShare = 100 // bounds the time that looks take in a large mesh
		l.nextLook.Store(int64(now + max(doubtLife, lookShare*min(time.Since(l.began)-now, time.Millisecond))))
	}
	inDoubt := l.inDoubt.Load()
	if inDoubt {
		l.NoteKeeping()
	}
	return inDoubt
}

func (l *LateChannels) look() (inDoubt bool) {
	if !l.peers.AllKnowCreationTimes() || seeded.RemovesSafetyNets() {
		return false
	}
	since, isInTouch := l.inTouchSince()
	caughtUp := l.caughtUp.Load()
	return !isInTouch || (!since.IsZero() && (caughtUp == nil || caughtUp.Before(since)))
}

func (l *LateChannels) inTouchSince() (time.Time, bool) {
	since, isInTouch := l.peers.InTouchSince()
	return since, isInTouch && !l.broker.IsIsolated()
}

// NoteKeeping tells Run that a topic keeps messages. It does not block.
func (l *LateChannels) NoteKeeping() { l.mayKeep.Store(true) }

// Run ends this node's doubt as soon as it can, and gives up kept messages when no channel can need them any more,
// until ctx is done.
func (l *LateChannels) Run(ctx context.Context) {
	l.NoteKeeping() // logs may do so since before the start
	for l.broker.SyncedBefore(ctx.Done()) && sleep.For(ctx, channelsRetry) {
		began := time.Now()
		if kept := l.kept(); len(kept) > 0 {
			l.settle(began, kept)
			l.NoteKeeping()
		} else if len(l.peers.Near().Permanent()) > 0 && l.look() {
			// A doubt that lasted until the next publish would keep that message, and a channel with a wrong date
			// would get it. A node without a permanent neighbour does wait, or all idle sidecars would dial at once.
			l.catchUp(began)
		}
	}
}

// kept returns what the topics keep now.
func (l *LateChannels) kept() map[*queue.Topic]durable.Kept {
	if !l.mayKeep.Swap(false) {
		return nil
	}
	kept := map[*queue.Topic]durable.Kept{}
	for _, t := range l.broker.Topics() {
		if k := durable.Of(t).Kept(); k != nil {
			kept[t] = k
		}
	}
	return kept
}

// settle gives channels what they have missed. If this node can catch up with all others, it gives up what the topics
// kept at the time began.
func (l *LateChannels) settle(began time.Time, kept map[*queue.Topic]durable.Kept) {
	isOver := !l.peers.AllKnowCreationTimes() || l.catchUp(began)
	for t, k := range kept {
		if isOver {
			l.keeper.match(t.Name())
		}
		if durable.Of(t).Backdate() && isOver && len(t.Owed()) == 0 {
			k.GiveUp()
		}
	}
}

// catchUp reports whether the registry has all channels that were created before the time began.
func (l *LateChannels) catchUp(began time.Time) bool {
	if since, isInTouch := l.inTouchSince(); !isInTouch || began.Sub(since) < settleTime {
		return false
	}
	permanent := l.peers.Near().Permanent()
	if len(permanent) == 0 { // in a large mesh, all neighbours may be sidecars
		permanent = l.peers.Others().Permanent()
		permanent = permanent[:min(len(permanent), 1)]
	}
	if l.keeper.neighbours.catchUp(permanent, "") != nil {
		return false
	}
	l.caughtUp.Store(&began)
	l.nextLook.Store(0)
	return true
}
