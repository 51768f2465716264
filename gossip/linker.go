package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
	"golang.org/x/sync/singleflight"
)

// linker keeps this node's links to other members.
type linker struct {
	*node
	departureSync *departureSync
	prober        *prober
	services      *services
	replicator    *replicator

	// handshakes is a semaphore for the handshakes of incoming connections.
	handshakes chan struct{}

	// dials lets concurrent callers share one attempt to link. Its keys are member ids.
	dials singleflight.Group

	// reach records which members this node fails to dial.
	reach reach

	// tests is a semaphore for the dials that only check whether a member can be reached (reach.go).
	tests chan struct{}
}

// measureRTTEvery is the number of beats after which even a busy link is pinged, to measure its round
// trip.
const measureRTTEvery = 16

// maintainLoop does everything that is due once per beat: it pings, dials, sweeps the table, closes
// links that are dead or not needed, and starts comparisons of the state. Wake-ups are the main cost
// of an idle node, so it does all of this at once.
func (k *linker) maintainLoop(ms *membership, beats <-chan time.Time) {
	ms.beatAt = time.Now()
	tried := make(map[string]*dialBackoff)
	for {
		tick, wake := beats, k.wakeLinker
		switch {
		case k.table.count() == 0 && ms.list.NumMembers() <= 1:
			tick = nil // this node is alone; wakeLinker announces the first other one
		case len(tried) > manyDials:
			wake = nil // many have died at once, and to visit them all after each death would cost the square
		}
		select {
		case <-ms.ctx.Done():
			return
		case <-wake:
			if tick == nil {
				ms.beatAt = time.Now() // no beat was due, so the next is not late
			}
		case <-tick:
			k.beat(ms)
		case <-k.nextSilence():
			k.beat(ms)
		}
		k.dialWanted(ms, tried)
	}
}

// nextSilence fires when a link has been silent for long enough to check its peer, if that is before the next beat.
func (k *linker) nextSilence() <-chan time.Time {
	next, limit := k.profile.beat, k.silenceLimit()
	for _, link := range k.links.list() {
		if left := limit - time.Since(link.lastReadAt()); left > 0 {
			next = min(next, left)
		}
	}
	if next == k.profile.beat {
		return nil
	}
	return time.After(next)
}

// beat does the periodic upkeep: it adapts timeouts, checks each link, expires members, and at times starts a sync.
func (k *linker) beat(ms *membership) {
	neighbours, all := k.Neighbours(), k.links.list()
	k.adaptTimeouts(all, time.Since(ms.beatAt))
	ms.beatAt = time.Now()
	ms.beats++
	for _, link := range all {
		k.maintainLink(ms, link, slices.Contains(neighbours, link.peer.id))
	}
	k.testDials(ms, neighbours)
	for _, d := range k.table.sweep() {
		k.forget(d, nil) // nil: the news came over no link
	}
	if ms.beats%k.profile.syncBeats == 0 && len(all) > 0 {
		sleep.Signal(k.replicator.wake)
	}
}

// adaptTimeouts lengthens the timeouts in a large mesh if links are slow, or if this beat is late for lack of CPU.
func (k *linker) adaptTimeouts(links []*link, sinceBeat time.Duration) {
	var delay time.Duration
	if k.isLarge() {
		delay = max(commonDelay(links), sinceBeat-k.profile.beat*9/8) // a beat may be 1/8 late
	}
	k.delays.observe(delay, sinceBeat, &k.profile)
	k.pingDelay.Store(int64(k.pingPause() + k.delays.slack()))
	k.table.setSilence(k.profile.silence + time.Duration(k.pingDelay.Load()))
}

// maxSilence lets even the slowest profile replace a dropped link within 15 seconds.
const maxSilence = 11 * time.Second

// maintainLink closes a link that is dead or unused, checks the peer of a silent one, and sends a ping if one is due.
func (k *linker) maintainLink(ms *membership, link *link, isNeighbour bool) {
	switch {
	case link.silentFor(min(3*k.profile.silence, maxSilence) + 2*k.delays.slack()):
		link.close()
		return
	case link.dialled && !isNeighbour && k.table.isAlive(link.peer.id) && link.unusedFor(k.profile.idle):
		link.closeUnneeded()
		return
	case link.silentFor(k.silenceLimit()) && link.checkingSilence.CompareAndSwap(false, true):
		if !ms.group.start(func() { k.prober.confirmSilence(ms, link) }) {
			return
		}
	}
	// One ping shows both ends that the other is alive, so only a quiet link needs one. Now and then each end pings anyway,
	// to measure the round trip.
	quiet := link.silentFor(k.profile.beat*3/4 + k.pingPause() + k.delays.slack()/4)
	if quiet || ms.beats%measureRTTEvery == 0 {
		link.ping()
	}
}

const (
	// secondDialDelay is how long the end with the higher id lets the other one dial. With less, both
	// dial more often. With more, a link comes later if only one direction is open.
	secondDialDelay = time.Second

	// maxHandshakes and handshakeTimeout limit what unauthenticated connections can hold. Lower
	// values would refuse members when many dial at once, or over a slow network.
	maxHandshakes    = 64
	handshakeTimeout = 3 * time.Second

	// maxBackoff is the longest pause between two dials of a member, and so bounds the wait for a
	// link after the network has healed.
	maxBackoff = 2 * time.Second

	// manyDials is the number of missing links above which they are dialled only at beats.
	manyDials = 2 * fullMesh
)

// dialBackoff remembers when a link to a member may be tried again.
type dialBackoff struct {
	// instance names the process that was dialled. A new one resets the backoff.
	instance uint64

	// next is the earliest time of the next attempt.
	next time.Time

	backoff time.Duration

	// dialling is set during an attempt, which outlasts several backoffs if the member hangs.
	dialling atomic.Bool
}

// dialWanted dials the members that should have a link and lack one, each with its own backoff. In a small mesh both
// ends want the link, so the one with the higher id waits a second to let the other dial first.
func (k *linker) dialWanted(ms *membership, tried map[string]*dialBackoff) {
	if ms.leaving.Load() {
		return
	}
	now := time.Now()
	members := k.table.toDial(k.profile.fullMesh)
	unlinked := make(map[string]bool, len(members))
	for _, member := range members {
		unlinked[member.ID] = true
		retry := tried[member.ID]
		if retry == nil || retry.instance != member.Instance {
			retry = &dialBackoff{instance: member.Instance, next: now, backoff: 100 * time.Millisecond}
			if !k.isLarge() && k.cfg.ID > member.ID {
				retry.next = now.Add(secondDialDelay)
			}
			tried[member.ID] = retry
		}
		if now.Before(retry.next) {
			continue
		}
		retry.backoff = min(2*retry.backoff, maxBackoff)
		retry.next = now.Add(jitter(retry.backoff + k.delays.slack()))
		if retry.dialling.CompareAndSwap(false, true) {
			ms.group.start(func() {
				defer retry.dialling.Store(false)
				k.tryLink(ms, member)
			})
		}
	}
	maps.DeleteFunc(tried, func(id string, _ *dialBackoff) bool { return !unlinked[id] })
}

// tryLink dials a member once. A member that refuses the connection and answers no UDP probe counts as dead.
func (k *linker) tryLink(ms *membership, member Member) {
	ctx, cancel := context.WithTimeout(ms.ctx, k.profile.dial+handshakeTimeout+2*k.delays.slack())
	defer cancel()
	_, err := k.connect(ctx, member)
	if err == nil {
		return
	}
	time.AfterFunc(maxBackoff/4, func() { sleep.Signal(k.wakeLinker) }) // for the retry
	if syserr.Refused(err) && member.Status.Alive() && !k.prober.answersUDP(ms, member.ID) {
		k.prober.confirmDead(member.meta, member.LinkAddr)
		return
	}
	if member.Status.Alive() && !errors.Is(err, errTryAgain) {
		k.warnOnce("failed to link to member", member.Name, member.LinkAddr, err)
	}
}

// linkTo returns the link to a member. If there is none and the member is alive, it dials one.
func (k *linker) linkTo(ctx context.Context, id string) (*link, error) {
	if l := k.links.get(id); l != nil && !l.closed() {
		return l, nil
	}
	member, ok := k.table.member(id)
	if !ok {
		return nil, fmt.Errorf("%w: %s", ErrUnknownMember, id)
	}
	if !member.Status.Alive() || member.LinkAddr == "" {
		return nil, fmt.Errorf("%w: %s is %s", ErrUnreachable, member.Name, member.Status)
	}
	return k.connect(ctx, member)
}

// connect dials a member. Concurrent calls share one attempt.
func (k *linker) connect(ctx context.Context, to Member) (*link, error) {
	attempt := k.dials.DoChan(to.ID, func() (any, error) { return k.dialLink(ctx, to) })
	select {
	case r := <-attempt:
		if r.Err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrUnreachable, to.Name, r.Err)
		}
		return r.Val.(*link), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (k *linker) dialLink(ctx context.Context, to Member) (*link, error) {
	membership := k.membership.Load()
	if membership == nil {
		return nil, ErrNotRunning
	}
	conn, peer, err := k.dialMember(ctx, membership, to, purposeLink)
	if err != nil {
		return nil, err
	}
	return k.adopt(membership, conn, peer, asDialler)
}

// adopt turns an authenticated connection into the link to its peer: it agrees on the mesh id, and
// starts the link's reader and writer. If both ends have dialled and the other connection wins, it
// closes conn and returns the existing link.
func (k *linker) adopt(membership *membership, conn net.Conn, peer handshakeResult, dialled bool) (*link, error) {
	k.identity.changeMu.Lock()
	defer k.identity.changeMu.Unlock()
	if err := k.agreeOnMesh(membership, peer); err != nil {
		_ = conn.Close()
		return nil, err
	}
	l := k.newLink(membership, conn, peer.meta, dialled)
	l.mesh = k.identity.get().number
	replaced, added := k.links.add(l, k.cfg.ID)
	if !added { // both ends dialled and the other connection won, or this node has too many links
		_ = conn.Close()
		if existing := k.links.get(peer.id); existing != nil {
			return existing, nil
		}
		return nil, errRefused{refusedBusy}
	}
	if replaced != nil {
		replaced.closeUnneeded()
	}
	k.table.markLinked(peer.meta, peer.gossip, l)
	if !membership.group.start(l.write) || !membership.group.start(func() { k.serveLink(l) }) {
		l.closeUnneeded()
		k.linkEnded(l)
		return nil, ErrNotRunning
	}
	l.ping()
	if !dialled && !k.isLarge() { // in a large mesh, other members dial it as their neighbour
		k.scheduleTest(peer.id)
	}
	membership.group.start(func() { k.departureSync.learnFrom(l) })
	urgent := !k.stats.inSync.Load() && !k.isLarge() // publishers wait until a starting node has the state
	if dialled || urgent {
		k.replicator.compareSoon(peer.id)
	}
	return l, nil
}

// serveLink reads from a link until it or the membership ends, and then removes it.
func (k *linker) serveLink(l *link) {
	stop := context.AfterFunc(l.membership.ctx, l.closeUnneeded)
	defer stop()
	k.readFrames(l)
	k.linkEnded(l)
}

// linkEnded removes a closed link, and wakes the loop that dials a new one. Unless the link was
// replaced or closed on purpose, it also starts a check of whether the peer's process has ended.
func (k *linker) linkEnded(l *link) {
	current := k.links.remove(l)
	// Without this link the peer would count as dead. A large mesh also closes links to live members, so probe it first.
	if k.isLarge() && k.table.aliveOnlyByLink(l) {
		k.prober.verifyDeath(l.membership, l.peer)
	}
	k.table.markUnlinked(l)
	sleep.Signal(k.wakeLinker)
	if current && !l.deliberate.Load() {
		l.membership.group.start(func() { k.prober.checkEnded(l.membership, l.peer) })
	}
}
