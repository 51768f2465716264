package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// prober finds out whether a silent member is dead. Its probes also carry memberlist's queued updates.
type prober struct {
	*node
	probing chan struct{} // limits concurrent checks of other members' suspicions
}

const maxProbing = 32

const (
	probeListen = 40 * time.Millisecond // a dying process closes its sockets one after another
	probeAgain  = 2 * time.Millisecond
)

// suspect checks a peer whose link broke: if its port refuses connections, its process has ended. All other causes are left to
// memberlist and to the next attempt to link.
func (p *prober) suspect(l *membership, peer meta) {
	member, ok := p.table.member(peer.id)
	if !ok || member.Instance != peer.instance || member.LinkAddr == "" || !member.Status.Alive() {
		return
	}
	if p.refuses(l.ctx, member.LinkAddr) {
		p.confirmDead(peer, member.LinkAddr)
	}
}

// confirmDead records the proof that a process has ended, and tells members without a link to it.
func (p *prober) confirmDead(peer meta, address string) {
	p.table.processEnded(peer.id, peer.instance)
	p.log.Info("member process ended", "member", peer.name, "address", address)
	p.spreadSuspicion(peer)
}

// refuses reports whether nothing listens at an address. If a connection ends at once, the process may just be dying, so
// refuses tries again.
func (p *prober) refuses(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, p.profile.dial)
	defer cancel()
	for again := probeAgain; ctx.Err() == nil; again = min(2*again, probeListen) {
		conn, err := p.cfg.Network.Dial(ctx, address)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return true
		case errors.Is(err, syscall.ECONNRESET): // the listener was closed with our connection in its queue
		case err != nil:
			return false
		case !ends(conn):
			return false
		}
		_ = sleep(ctx, again)
	}
	return false
}

// ends reports whether the other side closes a connection before anything was sent.
func ends(conn net.Conn) bool {
	defer func() { _ = conn.Close() }()
	_ = conn.SetReadDeadline(time.Now().Add(probeListen))
	_, err := conn.Read(make([]byte, 1))
	var timeout net.Error
	return err != nil && !(errors.As(err, &timeout) && timeout.Timeout())
}

// spreadSuspicion makes members without a link to a dead one check it themselves.
func (p *prober) spreadSuspicion(peer meta) {
	if p.sparse() {
		p.tellOthers(nil, plainFrame(frameSuspect, binary.BigEndian.AppendUint64(appendText(nil, peer.id), peer.instance)))
	}
}

// takeSuspect handles a suspicion of another member. It counts, and is passed on, only if this node's own check confirms it.
func (p *prober) takeSuspect(payload []byte) error {
	r := reader{rest: payload}
	peer := meta{id: r.text(), instance: r.uint64()}
	if r.bad {
		return errMalformed
	}
	member, ok := p.table.member(peer.id)
	if !ok || member.Linked || member.Instance != peer.instance || !member.Status.Alive() {
		return nil
	}
	if l := p.membership.Load(); l != nil {
		l.group.startIn(p.probing, func() { p.suspect(l, member.meta) })
		l.group.startIn(p.probing, func() { p.verify(l, member.meta) })
	}
	return nil
}

const (
	kindHeard = "\x00heard" // request: a member; answer: milliseconds its link has been silent, empty without a link
	maxAsked  = 3
)

// confirmSilence checks the peer of a silent link. It counts as dead if it also fails to answer a UDP probe and other members
// receive nothing from it either. So a path that is broken in one direction, or for one member, makes nobody dead. With
// nobody to ask, the decision is memberlist's.
func (p *prober) confirmSilence(l *membership, quiet *link) {
	defer quiet.asking.Store(false)
	if p.answersUDP(l, quiet.peer.id) {
		return
	}
	silent, heard := p.askHeard(l, quiet.peer)
	if silent == 0 || heard > 0 || !p.silentFor(quiet, p.profile.confirmSilence) {
		return
	}
	p.markSilent(quiet.peer)
}

// markSilent records that no member receives anything from a peer, and tells members without a link to it.
func (p *prober) markSilent(peer meta) {
	member, ok := p.table.member(peer.id)
	p.table.markSilent(peer.id, peer.instance)
	if ok && member.Status.Alive() && member.Instance == peer.instance {
		p.spreadSuspicion(peer)
	}
}

func (n *node) silentFor(l *link, d time.Duration) bool { return time.Since(l.heardAt()) >= d }

func (p *prober) answersUDP(l *membership, id string) bool {
	member, _ := p.table.member(id)
	addr, err := netip.ParseAddrPort(member.Addr)
	if err != nil || addr.Port() == 0 {
		return false
	}
	name := member.meta.peerName()
	if _, err = l.list.Ping(name, net.UDPAddrFromAddrPort(addr)); err == nil {
		p.table.answered(name)
	}
	return err == nil
}

// askHeard asks other members about a peer, and counts those that receive nothing from it and those that do.
func (p *prober) askHeard(l *membership, peer meta) (silent, heard int) {
	ctx, cancel := context.WithTimeout(l.ctx, p.profile.beat)
	defer cancel()
	body := binary.BigEndian.AppendUint64(appendText(nil, peer.id), peer.instance)
	asked := p.talkative(peer.id)
	answers := make(chan []byte, len(asked))
	for _, o := range asked {
		if !l.group.start(func() {
			answer, _ := o.call(ctx, kindHeard, body)
			answers <- answer
		}) {
			answers <- nil
		}
	}
	for range asked {
		r := reader{rest: <-answers}
		age := time.Duration(r.uint64()) * time.Millisecond
		switch {
		case r.bad: // no opinion
		case age < p.profile.confirmSilence*3/4:
			heard++
		default:
			silent++
		}
	}
	return silent, heard
}

// talkative picks members to ask, whose own links are not silent.
func (p *prober) talkative(except string) []*link {
	var picked []*link
	for _, l := range p.links.list() {
		if l.peer.id != except && !p.silentFor(l, p.profile.confirmSilence*3/4) {
			picked = append(picked, l)
		}
	}
	rand.Shuffle(len(picked), func(i, j int) { picked[i], picked[j] = picked[j], picked[i] })
	return picked[:min(len(picked), maxAsked)]
}

// answerHeard answers kindHeard.
func (p *prober) answerHeard(_ context.Context, _ string, body []byte) ([]byte, error) {
	r := reader{rest: body}
	id, instance := r.text(), r.uint64()
	l := p.links.get(id)
	if r.bad || l == nil || l.peer.instance != instance {
		return nil, nil
	}
	return binary.BigEndian.AppendUint64(nil, uint64(time.Since(l.heardAt()).Milliseconds())), nil
}

// Without a link to a member, a node learns of its death only from others. Such reports are unreliable: a node that was stalled for
// some seconds reports all the others dead until they have refuted it. So the member is probed before its death counts.

const (
	hearsayProbes = 3
	// hearsayPackets are sent for each probe. With one, on a network that loses 5 % of all packets, one healthy member in a
	// thousand that were reported dead would count as dead.
	hearsayPackets = 2
)

// doubt handles a report of a death by memberlist. It reports whether the member should be probed first.
func (t *table) doubt(p *process) bool {
	if p.link != nil || p.left || p.gone || !p.silentSince.IsZero() {
		return false
	}
	p.doubted = time.Now().Add(t.doubtFor)
	return true
}

// trusted reports whether a reported death does not count, or not yet.
func (p *process) trusted(now time.Time, silence time.Duration) bool {
	return now.Before(p.doubted) || p.answeredAt.After(p.lostAt) && now.Sub(p.answeredAt) < silence
}

// verify probes a member that others report dead. If it answers, the next join corrects memberlist.
func (p *prober) verify(l *membership, peer meta) {
	for range hearsayProbes {
		if p.answersAny(l, peer.id) {
			kick(p.joinKick)
			return
		}
	}
	if member, ok := p.table.member(peer.id); ok && !member.Linked {
		p.markSilent(peer)
	}
}

// answersAny sends several UDP probes at once and reports whether any is answered.
func (p *prober) answersAny(l *membership, id string) bool {
	answers := make(chan bool, hearsayPackets)
	for range hearsayPackets {
		if !l.group.start(func() { answers <- p.answersUDP(l, id) }) {
			answers <- false
		}
	}
	for range hearsayPackets {
		if <-answers {
			return true
		}
	}
	return false
}

const (
	spreadTo     = 4 // members at once
	spreadRounds = 4 // memberlist sends each update four times for every digit in the number of members
)

// spreadLoop sends pings after a membership change, because every ping carries what memberlist has queued. memberlist's own gossip
// interval is one beat: a shorter one would cost an idle node more than everything else together.
func (p *prober) spreadLoop(l *membership) {
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-p.news:
		}
		for range spreadRounds {
			for _, id := range p.table.some(spreadTo) {
				l.group.start(func() { p.answersUDP(l, id) })
			}
			if sleep(l.ctx, p.profile.spread) != nil {
				return
			}
		}
	}
}
