package gossip

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

// prober finds out whether a silent member is dead. Its probes also carry memberlist's queued updates.
type prober struct {
	*node

	// probing is a semaphore for the checks of members that a peer suspects, and of those that this
	// node counts as dead although memberlist lists them. A check that gets no slot is skipped.
	probing chan struct{}

	// turn is a semaphore of one, by which the probes of an overloaded node take turns.
	turn chan struct{}

	// checking holds the memberlist names of the processes that are being checked because a peer
	// suspects them. The same suspicion arrives over many links, and is checked only once at a time.
	checking sync.Map
}

// maxProbing is the size of prober.probing. It bounds the load when many members die at once. Further
// checks are skipped.
const maxProbing = 32

const (
	// probeWait is how long a connection must stay open to show that its listener is not dying. A
	// dying process closes its sockets one after another.
	probeWait = 40 * time.Millisecond

	// probeRetry is the first pause between two such connections. It doubles up to probeWait.
	probeRetry = 2 * time.Millisecond
)

// checkEnded checks a peer whose link broke: if its port refuses connections, its process has ended. All other causes are left to
// memberlist and to the next attempt to link.
func (p *prober) checkEnded(ms *membership, peer meta) {
	member, ok := p.table.member(peer.id)
	if !ok || member.Instance != peer.instance || member.LinkAddr == "" || !member.Status.Alive() {
		return
	}
	if p.refuses(ms.ctx, member.LinkAddr) {
		p.confirmDead(peer, member.LinkAddr)
	}
}

// confirmDead records the proof that a process has ended, and tells members without a link to it.
func (p *prober) confirmDead(peer meta, address string) {
	p.table.markEnded(peer.id, peer.instance)
	p.log.Info("member process ended", "node", peer.name, "address", address)
	p.spreadSuspicion(peer)
}

// refuses reports whether nothing listens at an address. If a connection ends at once, the process may just be dying, so
// refuses tries again.
func (p *prober) refuses(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, p.profile.dial+p.delays.slack())
	defer cancel()
	for again := probeRetry; ctx.Err() == nil; again = min(2*again, probeWait) {
		conn, err := p.cfg.Network.Dial(ctx, address)
		switch {
		case syserr.Refused(err):
			return true
		case syserr.Reset(err): // the listener was closed with our connection in its queue
		case err != nil, !closesAtOnce(conn):
			return false
		}
		sleep.For(ctx, again)
	}
	return false
}

// closesAtOnce reports whether the other side closes a connection before anything was sent.
func closesAtOnce(conn net.Conn) bool {
	defer func() { _ = conn.Close() }()
	_ = conn.SetReadDeadline(time.Now().Add(probeWait))
	_, err := conn.Read(make([]byte, 1))
	return err != nil && !os.IsTimeout(err)
}

// spreadSuspicion makes members without a link to a dead one check it themselves.
func (p *prober) spreadSuspicion(peer meta) {
	if p.hasUnlinked() {
		p.queueForward(nil, plainFrame(frameSuspect, encodeProcess(peer.id, peer.instance)))
	}
}

// handleSuspect handles a peer's report that a third member seems dead. This node believes it, and passes it on, only
// after its own check. It ignores reports about a member to which it has a link, since it watches that itself.
func (p *prober) handleSuspect(payload []byte) error {
	r := reader{rest: payload}
	peer := meta{id: r.text(), instance: r.uint64()}
	if r.bad {
		return errMalformed
	}
	member, ok := p.table.member(peer.id)
	if !ok || member.Linked || member.Instance != peer.instance || !member.Status.Alive() {
		return nil
	}
	if ms := p.membership.Load(); ms != nil {
		ms.group.startIn(p.probing, func() { p.checkSuspicion(ms, member.meta) }) // does its port refuse connections?
		p.verifyDeath(ms, member.meta)                                            // does it stay silent?
	}
	return nil
}

// checkSuspicion tests whether a peer that another member suspects refuses connections. The same suspicion arrives over
// many links, so repeats are ignored during the test and, on a slow network, for a while after it.
func (p *prober) checkSuspicion(ms *membership, peer meta) {
	_, repeated := p.checking.LoadOrStore(peer.peerName(), nil)
	if repeated {
		return
	}
	defer p.checking.Delete(peer.peerName())
	p.checkEnded(ms, peer)
	p.waitSlack(ms.ctx, time.Now(), func() bool { return !p.table.isAlive(peer.id) })
}

const (
	kindHeard = "\x00heard" // request: a member; answer: milliseconds its link has been silent, empty without a link

	// maxObservers is how many members are asked about a silent one. With fewer, a few broken paths
	// could make it dead. Each one costs a call.
	maxObservers = 3
)

// confirmSilence checks the peer of a silent link. It counts as dead if it also fails to answer a UDP probe and other members
// receive nothing from it either. So a path that is broken in one direction, or for one member, makes nobody dead. With
// nobody to ask, the decision is memberlist's.
func (p *prober) confirmSilence(ms *membership, quiet *link) {
	defer quiet.checkingSilence.Store(false)
	if p.answersUDP(ms, quiet.peer.id) {
		return
	}
	silent, heard := p.askHeard(ms, quiet.peer)
	if silent > 0 && heard == 0 && quiet.silentFor(p.silenceLimit()) {
		p.markSilent(quiet.peer)
	}
}

// markSilent records that no member receives anything from a peer, and tells members without a link to it.
func (p *prober) markSilent(peer meta) {
	member, ok := p.table.member(peer.id)
	p.table.markSilent(peer.id, peer.instance)
	if ok && member.Status.Alive() && member.Instance == peer.instance {
		p.spreadSuspicion(peer)
	}
}

// silenceLimit returns how long a link may be silent before its peer is checked.
func (n *node) silenceLimit() time.Duration {
	return n.profile.confirmSilence + n.pingPause() + n.delays.slack()
}

// heardLimit returns how recently data must have come from a peer to count as a sign of life.
func (p *prober) heardLimit() time.Duration { return p.silenceLimit() * 3 / 4 }

// pingPause returns how much longer than usual a link goes without a ping. Pings are the main cost of a large mesh at rest.
func (n *node) pingPause() time.Duration {
	if n.isLarge() {
		return n.profile.beat * 3 / 4
	}
	return 0
}

// answersUDP probes a member once, and reports whether it answered. It records an answer in the
// table.
func (p *prober) answersUDP(ms *membership, id string) bool {
	member, _ := p.table.member(id)
	if member.addr.Port() == 0 {
		return false
	}
	name := member.meta.peerName()
	_, err := ms.list.Ping(name, net.UDPAddrFromAddrPort(member.addr))
	if err == nil {
		p.table.markAnswered(name)
	}
	return err == nil
}

// askHeard asks other members about a peer, and counts those that receive nothing from it and those that do.
func (p *prober) askHeard(ms *membership, peer meta) (silent, heard int) {
	ctx, cancel := context.WithTimeout(ms.ctx, p.profile.beat+p.delays.slack())
	defer cancel()
	body := encodeProcess(peer.id, peer.instance)
	asked := p.pickObservers(peer.id)
	answers := make([][]byte, len(asked))
	var calls sync.WaitGroup
	for i, observer := range asked {
		calls.Go(func() { answers[i], _ = observer.call(ctx, kindHeard, body) })
	}
	calls.Wait()
	for _, answer := range answers {
		r := reader{rest: answer}
		sinceHeard := time.Duration(r.uint64()) * time.Millisecond
		switch {
		case r.bad: // no opinion
		case sinceHeard < p.heardLimit():
			heard++
		default:
			silent++
		}
	}
	return silent, heard
}

// pickObservers picks a few responsive members at random, to ask whether they still hear from a suspect.
func (p *prober) pickObservers(suspect string) []*link {
	unsuitable := func(l *link) bool { return l.peer.id == suspect || l.silentFor(p.heardLimit()) }
	picked := slices.DeleteFunc(p.links.list(), unsuitable)
	rand.Shuffle(len(picked), func(i, j int) { picked[i], picked[j] = picked[j], picked[i] })
	return picked[:min(len(picked), maxObservers)]
}

// answerHeard helps a peer decide whether a third member is dead. It returns the milliseconds since this node last got
// data from that member, or nothing if it has no link to it.
func (p *prober) answerHeard(_ context.Context, _ string, body []byte) ([]byte, error) {
	r := reader{rest: body}
	id, instance := r.text(), r.uint64()
	l := p.links.get(id)
	if r.bad || l == nil || l.peer.instance != instance {
		return nil, nil
	}
	return binary.BigEndian.AppendUint64(nil, uint64(time.Since(l.lastReadAt()).Milliseconds())), nil
}

// verifyReturn probes a member that others report alive although its port refused a connection, as a firewall may have done.
func (p *prober) verifyReturn(ms *membership, id string) {
	for range verifyProbes {
		p.answersAny(ms, id) // records an answer in the table, which decides whether the member is alive again
		if p.table.isAlive(id) || !sleep.For(ms.ctx, proofDelay) {
			return
		}
	}
}

// answersAny sends several UDP probes at once and reports whether any is answered.
func (p *prober) answersAny(ms *membership, id string) bool {
	answers := make(chan bool, verifyPackets)
	for range verifyPackets {
		if !ms.group.start(func() { answers <- p.answersUDP(ms, id) }) {
			answers <- false
		}
	}
	for range verifyPackets {
		if <-answers {
			return true
		}
	}
	return false
}

const (
	// spreadTo is the number of members that get one round of gossip. More spread a change sooner,
	// with more packets.
	spreadTo = 4

	// spreadRounds is the number of rounds after a change. memberlist sends each update four times
	// for every digit in the number of members.
	spreadRounds = 4
)

// spreadLoop spreads a membership change with extra pings, each of which carries what memberlist has queued. A shorter
// gossip interval would do that too, but cost an idle node more than everything else together. All members ping for
// every change, so in a large mesh each sends only one round, and a node with a slow network or CPU sends none.
func (p *prober) spreadLoop(ms *membership) {
	for sleep.Until(ms.ctx, p.wakeSpreader) {
		rounds := spreadRounds
		switch {
		case p.delays.slow():
			continue
		case p.isLarge():
			rounds = 1
		}
		for range rounds {
			for _, member := range p.table.randomLive(spreadTo) {
				ms.group.start(func() { p.answersUDP(ms, member.ID) })
			}
			if !sleep.For(ms.ctx, p.profile.spread+p.pace(spreadPace)) {
				return
			}
		}
	}
}
