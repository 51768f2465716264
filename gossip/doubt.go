package gossip

import (
	"net/netip"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// Without a link to a member, a node learns of its death only from others. Such reports are unreliable: a node that was stalled for
// some seconds reports all the others dead until they have refuted it. So the member is probed before its death counts.

const (
	verifyProbes = 3
	// verifyPackets are sent for each probe. With one, on a network that loses 5 % of all packets, one healthy member in a
	// thousand that were reported dead would count as dead.
	verifyPackets = 2
)

// doubtDeath handles a report of a death by memberlist. It reports whether the member should be probed first.
func (t *table) doubtDeath(p *process) bool {
	if p.link != nil || p.knownGone() {
		return false
	}
	p.doubtUntil = time.Now().Add(t.doubtFor)
	return true
}

// knownGone reports whether this node has evidence of its own against the process.
func (p *process) knownGone() bool { return p.left || p.ended || !p.silentSince.IsZero() }

// deathDoubted reports whether a reported death does not count, or not yet.
func (p *process) deathDoubted(now time.Time, silence time.Duration) bool {
	return p.verifying || now.Before(p.doubtUntil) || p.answeredAt.After(p.lostAt) && now.Sub(p.answeredAt) < silence
}

// aliveOnlyBy reports whether a link is all that makes its peer count as alive.
func (t *table) aliveOnlyBy(l *link) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.byPeer[l.peer.peerName()]
	return p != nil && p.link == l && !p.listed && !p.knownGone() && p.receiving(time.Now(), t.silence)
}

// beginVerifying returns the process to verify, or nil if that is under way.
func (t *table) beginVerifying(peer meta) (begun *process) {
	t.updateProcess(peer.id, peer.instance, func(p *process) {
		if !p.verifying {
			p.verifying, t.awaited[p.addr], begun = true, p, p
		}
	})
	return begun
}

// endVerifying ends the verification unless the process counts as alive only because of it, and reports whether it has.
func (t *table) endVerifying(p *process, anyway bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !anyway && !p.listed && !t.decided(p) {
		return false
	}
	p.verifying = false // the next sweep draws the conclusion
	if t.awaited[p.addr] == p {
		delete(t.awaited, p.addr)
	}
	return true
}

// decided reports whether probes can add nothing: the process is gone or replaced, or its link tells. t.mu is held.
func (t *table) decided(p *process) bool {
	return p.link != nil || p.knownGone() || t.byPeer[p.peerName()] != p
}

// needsProbe reports whether a process is undecided and has given no sign of life after a time.
func (t *table) needsProbe(p *process, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.decided(p) && !p.signAt.After(since)
}

// markPacket records a packet from an address. It may be a late answer, which memberlist drops. The address may also be another
// node's by now, so this only postpones a death, and brings nobody back.
func (t *table) markPacket(from netip.AddrPort) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.awaited[netip.AddrPortFrom(from.Addr().Unmap(), from.Port())]; p != nil {
		p.signAt = time.Now()
	}
}

// verifyDeath starts to check a member that others report dead, once for any number of reports. It never blocks. The member counts as
// alive for as long as it shows signs of life, and the next join corrects memberlist.
func (p *prober) verifyDeath(l *membership, peer meta) {
	doubted := p.table.beginVerifying(peer)
	if doubted == nil {
		return
	}
	started := l.group.start(func() {
		for done := false; !done; done = p.table.endVerifying(doubted, l.ctx.Err() != nil) {
			if p.staysSilent(l, peer.id, doubted) {
				p.markSilent(peer)
				continue
			}
			sleep.Signal(p.joinKick)
			sleep.For(l.ctx, p.profile.rejoin)
		}
	})
	if !started {
		p.table.endVerifying(doubted, true)
	}
}

// staysSilent probes a process and reports whether it gave no sign of life. A slow node first waits for one that costs nothing.
func (p *prober) staysSilent(l *membership, id string, doubted *process) bool {
	began := time.Now()
	settled := func() bool { return l.ctx.Err() != nil || !p.table.needsProbe(doubted, began) }
	p.waitSlack(l.ctx, began, settled)
	for range verifyProbes {
		p.takeTurn(l, settled)
		if settled() || p.answersAny(l, id) {
			return false
		}
	}
	p.waitSlack(l.ctx, time.Now(), settled)
	return !settled()
}

// takeTurn spaces out the probes of a slow node, however many members are in doubt.
func (p *prober) takeTurn(l *membership, settled func() bool) {
	if !p.patience.slow() || settled() {
		return
	}
	p.turn <- struct{}{}
	if !settled() {
		sleep.For(l.ctx, min(p.patience.slack(), p.profile.beat))
	}
	<-p.turn
}
