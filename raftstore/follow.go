package raftstore

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// A follower opens a stream to a member of the group and sends its position, a line of JSON. The member answers with frames: a kind,
// an index and a block.
const (
	frameEntry     = 'e' // the entry of that index
	frameSnapshot  = 's' // instead of all entries up to its position
	frameHeartbeat = 'b' // nothing new
)

const (
	// followHeartbeat is the interval of heartbeats to an idle follower.
	followHeartbeat = 2 * time.Second

	// followTimeout is how long either end waits for the other. With less, one late heartbeat would
	// break the stream. With more, a follower would stay longer with a dead member.
	followTimeout = 3 * followHeartbeat

	// maxFrame limits what a follower allocates for a frame. A snapshot of the whole catalog must
	// fit.
	maxFrame = 1 << 30
)

// serveFollowers streams committed entries to every follower that connects.
func (s *Store) serveFollowers(ctx context.Context, l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			conn := closeWith(ctx, conn)
			defer conn.Close()
			if err := s.serveFollower(ctx, conn); err != nil {
				s.log.Debug("follower of the catalog disconnected", "err", err)
			}
		}()
	}
}

// serveFollower sends a follower the entries after its position, or a snapshot, and then each new entry.
func (s *Store) serveFollower(ctx context.Context, conn net.Conn) error {
	_ = conn.SetReadDeadline(time.Now().Add(followTimeout))
	var at position
	if err := json.NewDecoder(io.LimitReader(conn, 1<<16)).Decode(&at); err != nil {
		return fmt.Errorf("read a follower's position: %w", err)
	}
	// The follower has gone by gossip, which may be about a disk that this node no longer has.
	if !s.replica.position().canFeed(at.identity) {
		return errors.New("this node does not have the follower's catalog")
	}
	beat := time.NewTicker(followHeartbeat)
	defer beat.Stop()
	w := bufio.NewWriter(conn)
	send := func(kind byte, index uint64, block []byte) {
		_ = conn.SetWriteDeadline(time.Now().Add(followTimeout)) // as long as the follower waits for a frame
		writeFrame(w, kind, index, block)
	}
	send(frameHeartbeat, s.replica.position().At, nil) // the index that the follower must reach
	for {
		entries, advanced, err := s.replica.since(at)
		if errors.Is(err, errNeedSnapshot) {
			var b []byte
			at, b, err = s.replica.bytes()
			send(frameSnapshot, at.At, b)
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			send(frameEntry, e.index, e.data)
			at.At = e.index
		}
		if err := w.Flush(); err != nil {
			return err
		}
		if advanced == nil { // something was sent, and more may be ready
			continue
		}
		select {
		case <-ctx.Done():
			return nil
		case <-advanced:
		case <-beat.C:
			send(frameHeartbeat, at.At, nil)
		}
	}
}

// writeFrame writes an entry, a snapshot or a heartbeat for a follower of the catalog. w reports errors at its Flush.
func writeFrame(w *bufio.Writer, kind byte, index uint64, block []byte) {
	_ = w.WriteByte(kind)
	writeNumbers(w, index)
	writeField(w, block)
}

// followLoop copies the committed entries of the catalog from a live member of its group, whenever
// this node does not receive them through a raft server of its own. It runs until ctx is done.
func (s *Store) followLoop(ctx context.Context) {
	for ctx.Err() == nil {
		changed := s.changed.next()
		p, found := s.findMember()
		if !found {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if !s.group.Load().fedByRaft() {
			if err := s.follow(ctx, p); err != nil && ctx.Err() == nil {
				s.log.Debug("failed to follow the catalog group", "node", p.Name, "err", err)
			}
		}
		sleep.For(ctx, reconcileEvery/2)
	}
}

// Current reports whether this node has applied all that was committed when it started, or has no member to follow. A
// state that was loaded from the cache counts only once the group has confirmed it.
func (s *Store) Current() bool {
	if _, found := s.findMember(); !found || s.caughtUp.Load() {
		return true
	}
	g := s.group.Load()
	return g.fedByRaft() && g.raft.AppliedIndex() >= g.raft.CommitIndex() && s.replica.isConfirmed()
}

// canFeed reports whether a follower may copy a catalog with this identity. The snapshot of an empty,
// foreign or outdated one would replace the follower's channels and policies.
func (i identity) canFeed(follower identity) bool {
	isItsGroup := follower.Cluster == "" || follower.Cluster == i.Cluster
	return i.Cluster != "" && isItsGroup && i.Generation >= follower.Generation
}

// findMember picks a random live member of the catalog group to copy the catalog from. It takes one of the highest
// generation, which rises with each recovery of the group.
func (s *Store) findMember() (peer, bool) {
	at := s.replica.position()
	all := slices.DeleteFunc(s.peers(), func(p peer) bool {
		announced := identity{Cluster: p.Cluster, Generation: p.Generation}
		return !p.Alive || p.Self || p.Role == roleNone || !announced.canFeed(at.identity)
	})
	if len(all) == 0 {
		return peer{}, false
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return slices.MaxFunc(all, func(a, b peer) int { return cmp.Compare(a.Generation, b.Generation) }), true
}

// follow streams the catalog's committed entries from the member p and applies them, until the
// stream fails or this node's own raft server receives them.
func (s *Store) follow(ctx context.Context, p peer) error {
	dial, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	conn, err := s.o.Network.DialStream(dial, p.Node, PurposeFollow)
	if err != nil {
		return err
	}
	conn = closeWith(ctx, conn)
	defer conn.Close()
	if err := json.NewEncoder(conn).Encode(s.replica.position()); err != nil {
		return err
	}
	in := bufio.NewReader(conn)
	for !s.group.Load().fedByRaft() {
		_ = conn.SetReadDeadline(time.Now().Add(followTimeout))
		if err := s.applyFrame(in); err != nil {
			return err
		}
	}
	return nil
}

// applyFrame applies the next frame from the member that this node follows, and records when it has caught up.
func (s *Store) applyFrame(in *bufio.Reader) error {
	kind, err := in.ReadByte()
	r := fieldReader{in, err}
	index, block := r.number(), r.field(maxFrame)
	if r.err != nil {
		return r.err
	}
	switch kind {
	case frameHeartbeat:
		s.targetIndex.Store(index)
	case frameSnapshot:
		err = s.replica.restore(bytes.NewReader(block), notFromRaft)
	case frameEntry:
		s.replica.apply(index, block)
	}
	if s.replica.position().At >= s.targetIndex.Load() {
		s.caughtUp.Store(true)
	}
	return err
}
