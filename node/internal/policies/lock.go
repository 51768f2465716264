package policies

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// A change reads a pattern's policy and stores all of it, so of two at once the later would undo the
// earlier. A node therefore locks the pattern at each keeper in turn. Those are the two live permanent
// nodes with the lowest ids, so that two changes still meet at one while the other starts, stops or hangs.
//
//  1. It opens a stream, and sends the lock's number as one byte. The keeper sends that back when the
//     lock is free.
//  2. It catches up with the keeper, makes its change, and closes the stream.
//  3. The keeper catches up with it, and frees the lock. So each change builds on the one before.
//
// Nothing is stored. If a keeper is silent, the change goes ahead without its
// lock, because each side of a split must be able to change policies.

const (
	lockPurpose = "policy-lock"

	// keeperCount is the number of keepers. A node of release 1.2 asks only the first.
	keeperCount = 2

	// lockCount is the number of locks, which all patterns share. It is a part of the protocol.
	lockCount = 64

	// lockPatience is how long a keeper and a holder wait for each other without a sign of life.
	lockPatience = 4 * time.Second

	// maxHold frees the lock of a node that answers and does not finish, as on a disk that hangs.
	maxHold = 30 * time.Second

	// maxLockWait is how long a change waits for its lock before it fails.
	maxLockWait = 2 * maxHold
)

// patternLocks takes the locks of patterns, and keeps them for the nodes that choose this one.
type patternLocks struct {
	peers *peers.Peers

	// held has a channel for each lock, which is full while some node holds that lock here.
	held [lockCount]chan struct{}
}

func newPatternLocks(p *peers.Peers) *patternLocks {
	l := &patternLocks{peers: p}
	for i := range l.held {
		l.held[i] = make(chan struct{}, 1)
	}
	p.HandleStreams(lockPurpose, l.serve)
	return l
}

// lock returns when no other node is changing the policy of a pattern, and this node has their changes.
func (l *patternLocks) lock(ctx context.Context, pattern string) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, maxLockWait)
	defer cancel()
	number, keepers := lockNumber(pattern), l.keepers()
	if len(keepers) == 0 || seeded.Sometimes(seeded.SkipPolicyLock, 1) {
		keepers = peers.Members{{Self: true}}
	}
	var unlocks []func()
	for _, keeper := range keepers { // all nodes go in the order of the ids, so none waits for another in a circle
		if keeper.Self {
			unlocks = append(unlocks, l.lockHere(ctx, number))
		} else {
			unlocks = append(unlocks, l.lockAt(ctx, keeper, number))
		}
	}
	unlock = func() {
		for _, unlockOne := range unlocks {
			unlockOne()
		}
	}
	if ctx.Err() != nil {
		unlock()
		return nil, fmt.Errorf("%w: wait for other changes of policies: %w", peers.ErrNoQuorum, ctx.Err())
	}
	return unlock, nil
}

func lockNumber(pattern string) byte { return byte(crc32.ChecksumIEEE([]byte(pattern)) % lockCount) }

// keepers returns the nodes at which this one locks a pattern, in the order of their ids.
func (l *patternLocks) keepers() peers.Members {
	live := l.peers.Members().Where(func(m peers.Member) bool { return m.Alive })
	if permanent := live.Where(func(m peers.Member) bool { return !m.Sidecar }); len(permanent) > 0 {
		live = permanent
	}
	slices.SortFunc(live, func(a, b peers.Member) int { return strings.Compare(a.ID, b.ID) })
	return live[:min(len(live), keeperCount)]
}

// lockHere waits until it has one of this node's locks, or ctx is done. The lock ends after maxHold at the latest.
func (l *patternLocks) lockHere(ctx context.Context, number byte) (unlock func()) {
	held := l.held[number%lockCount]
	select {
	case held <- struct{}{}:
	case <-ctx.Done():
		return func() {}
	}
	holding, unlock := context.WithTimeout(context.Background(), maxHold)
	context.AfterFunc(holding, func() { <-held })
	return unlock
}

// lockAt waits until it has one of another node's locks, that node fails, or ctx is done.
func (l *patternLocks) lockAt(ctx context.Context, keeper peers.Member, number byte) (unlock func()) {
	dial := func(ctx context.Context, m peers.Member) (net.Conn, error) {
		return l.peers.Dial(ctx, m.ID, lockPurpose)
	}
	dialed, missing := peers.Gather(ctx, l.peers, peers.Members{keeper}, peers.ChangeOptions, dial)
	if missing != nil {
		return func() {}
	}
	conn := dialed[0].Value
	unlock = func() { _ = conn.Close() }
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, unlock)()
	defer l.peers.OnSilence(ctx, keeper.ID, lockPatience, cancel).Stop()
	_, err := conn.Write([]byte{number})
	if err == nil {
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	if err == nil {
		_ = l.peers.CatchUp(ctx, keeper.ID) // a keeper that fails must not stop the change
	}
	return unlock
}

// serve holds a lock for the node that has opened a stream, until that node closes it or falls silent.
func (l *patternLocks) serve(ctx context.Context, conn net.Conn) {
	holder := peers.OpenerOf(conn)
	ctx, cancel := context.WithTimeout(ctx, maxLockWait+maxHold)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer l.peers.OnSilence(ctx, holder, lockPatience, cancel).Stop()
	number := make([]byte, 1)
	if _, err := io.ReadFull(conn, number); err != nil {
		return
	}
	defer l.lockHere(ctx, number[0])()
	if _, err := conn.Write(number); err != nil {
		return
	}
	_, _ = conn.Read(number)         // returns when the stream ends
	_ = l.peers.CatchUp(ctx, holder) // after an error, only gossip can bring the change
}
