package gossip

import (
	"context"
	"net/netip"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Without a link to a member, a node learns of its death only from others. Such reports are unreliable: a node that was stalled for
// some seconds reports all the others dead until they have refuted it. So the member is probed before its death counts.

const (
	// verifyProbes is how many probes in a row must fail. With fewer, lost packets would look like a
	// death. Each one delays a real death by profile.probeTimeout.
	verifyProbes = 3

	// verifyPackets are sent for each probe. With one, on a network that loses 5 % of all packets, one healthy member in a
	// thousand that were reported dead would count as dead.
	verifyPackets = 2
)

// postponeDeath keeps a process that memberlist reports dead alive for long enough to probe it, and reports whether it
// did. No probe is needed if there is a link or other evidence. t.mu is held.
func (t *table) postponeDeath(p *process) bool {
	if p.link != nil || p.knownGone() {
		return false
	}
	p.postponedUntil = time.Now().Add(t.postponeFor)
	return true
}

// knownGone reports whether the process said goodbye, refuses connections, or is confirmed to be silent.
func (p *process) knownGone() bool { return p.left || p.ended || !p.silentSince.IsZero() }

// deathUnconfirmed reports whether to doubt a reported death: this node is still checking, or has had an answer since.
func (p *process) deathUnconfirmed(now time.Time, silence time.Duration) bool {
	stillAnswers := p.answeredAt.After(p.lostAt) && now.Sub(p.answeredAt) < silence
	return p.verifying || now.Before(p.postponedUntil) || stillAnswers
}

// aliveOnlyByLink reports whether a link is all that makes its peer count as alive.
func (t *table) aliveOnlyByLink(l *link) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.byPeer[l.peer.peerName()]
	return p != nil && p.link == l && !p.listed && !p.knownGone() && p.receiving(time.Now(), t.silence)
}

// beginVerifying notes that a reported death is being checked, and returns the process. It returns nil if the process
// is unknown or a check is already running.
func (t *table) beginVerifying(peer meta) (begun *process) {
	t.updateProcess(peer.id, peer.instance, func(p *process) {
		if !p.verifying {
			p.verifying, t.verifyingByAddr[p.addr], begun = true, p, p
		}
	})
	return begun
}

// endVerifying ends the check of a reported death, and returns true, if memberlist counts the process as alive again,
// its status is known without further probes, or ctx is done.
func (t *table) endVerifying(ctx context.Context, p *process) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ctx.Err() == nil && !p.listed && !t.decided(p) {
		return false
	}
	p.verifying = false // the next sweep draws the conclusion
	if t.verifyingByAddr[p.addr] == p {
		delete(t.verifyingByAddr, p.addr)
	}
	return true
}

// decided reports whether probing a process is pointless, because it is connected, gone or replaced. t.mu is held.
func (t *table) decided(p *process) bool {
	return p.link != nil || p.knownGone() || t.byPeer[p.peerName()] != p
}

// needsProbe reports whether a suspect's status is still unknown, and it has given no sign of life since a time.
func (t *table) needsProbe(p *process, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.decided(p) && !p.lifeSignAt.After(since)
}

// markPacket counts any packet from a suspect's address as a sign of life, because memberlist drops late answers.
// Another node may have the address by now, so this only postpones a death, and revives nobody.
func (t *table) markPacket(from netip.AddrPort) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.verifyingByAddr[netip.AddrPortFrom(from.Addr().Unmap(), from.Port())]; p != nil {
		p.lifeSignAt = time.Now()
	}
}

// verifyDeath starts to check a member that others report dead, once for any number of reports. It never blocks. The member counts as
// alive for as long as it shows signs of life, and the next join corrects memberlist.
func (p *prober) verifyDeath(ms *membership, peer meta) {
	suspect := p.table.beginVerifying(peer)
	if suspect == nil {
		return
	}
	started := ms.group.start(func() {
		for done := false; !done; done = p.table.endVerifying(ms.ctx, suspect) {
			if p.staysSilent(ms, peer.id, suspect) {
				p.markSilent(peer)
				continue
			}
			sleep.Signal(p.wakeJoiner)
			sleep.For(ms.ctx, p.profile.rejoin)
		}
	})
	if !started { // the membership has ended
		p.table.endVerifying(ms.ctx, suspect)
	}
}

// staysSilent probes a process and reports whether it gave no sign of life. A slow node also waits before and after the
// probes, because any packet from the process makes them unnecessary.
func (p *prober) staysSilent(ms *membership, id string, suspect *process) bool {
	began := time.Now()
	resolved := func() bool { return ms.ctx.Err() != nil || !p.table.needsProbe(suspect, began) }
	p.waitSlack(ms.ctx, began, resolved)
	for range verifyProbes {
		p.throttleProbes(ms, resolved)
		if resolved() || p.answersAny(ms, id) {
			return false
		}
	}
	p.waitSlack(ms.ctx, time.Now(), resolved)
	return !resolved()
}

// throttleProbes makes the probes of an overloaded node take turns, with a pause each, so that many suspects do not add
// to the load. resolved reports that the probe is no longer needed.
func (p *prober) throttleProbes(ms *membership, resolved func() bool) {
	if !p.delays.slow() || resolved() {
		return
	}
	p.turn <- struct{}{}
	if !resolved() {
		sleep.For(ms.ctx, min(p.delays.slack(), p.profile.beat))
	}
	<-p.turn
}
