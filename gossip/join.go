package gossip

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// resolveEvery is the least time between two look-ups of the seeds, except just after a start.
	resolveEvery = lookupTimeout

	// nonMemberRetry is the pause before an address is tried again that answers but is no member's,
	// such as a load balancer's.
	nonMemberRetry = time.Minute

	// fastRetryFor and fastRetry say for how long after its start, and how often, a lone node retries
	// quickly. DNS often fails just after a machine was created.
	fastRetryFor = 15 * time.Second
	fastRetry    = 250 * time.Millisecond

	// joinCheckDelay gives a node the time to refute its death, before join checks the result.
	joinCheckDelay = 250 * time.Millisecond
)

// joiner finds nodes that should be members. Only joinLoop uses its fields, except for seeds.
type joiner struct {
	*node
	prober *prober

	// seeds maps each seed to its last known []netip.AddrPort, so that attempts to join go on while a
	// resolver is slow or down.
	seeds sync.Map

	// lookedUp is when the last look-up of all seeds began.
	lookedUp time.Time

	// began is when joinLoop started to look for the mesh. The quick retries of a lone node, and its
	// wait before it goes on alone, count from then.
	began time.Time

	// pushPulledAt is when a live member was last picked for an extra exchange of member lists, to
	// find a member whose restart this node has missed. It limits how often that happens.
	pushPulledAt time.Time

	// census sorts the known members by their state, so that a round can pick the addresses to join
	// without visiting every member.
	census census

	membersFile membersFile

	// nonMembers holds the addresses that answered a join but are no member's, and when they did.
	nonMembers map[netip.AddrPort]time.Time

	// completeSince says since when no member is missing, or is zero. It is kept up only until the
	// mesh id is final.
	completeSince time.Time
}

// joinLoop looks for missing members, forever. memberlist does not: after a partition of some twenty seconds its two halves
// have forgotten each other.
func (j *joiner) joinLoop(ctx context.Context, ms *membership) {
	j.began = time.Now()
	for ctx.Err() == nil {
		addresses := j.seedAddresses(ctx, ms)
		j.census.update(j.node)
		unmetSeeds := j.unmetSeeds(addresses)
		j.noteSilentSeeds(addresses)
		j.identity.seeksOthers.Store(len(j.cfg.Seeds) > 0 && !slices.Contains(addresses, j.advertise))
		allFound := j.census.complete && (len(unmetSeeds) == 0 || time.Since(j.started) > recentlyMissing)
		j.finalizeMeshID(allFound)
		j.probeListedDead(ms)
		nextRound := time.After(jitter(j.pause(len(unmetSeeds) > 0)))
		j.joinAll(ms, append(j.census.pick(unmetSeeds, j.table.countReachable()), j.pickPushPullPeer()...))
		j.decideIfFirst(addresses)
		j.membersFile.saveIfDue(j.node)
		select {
		case <-ctx.Done():
		case <-j.wakeJoiner: // changes come in bursts, so wait for the rest, and longer in a large mesh
			sleep.For(ctx, j.profile.rejoin/10+j.pace(joinPace))
		case <-nextRound:
		}
		j.waitSlack(ctx, time.Now(), func() bool { return !j.isLarge() }) // a large mesh pauses longer while answers are late
	}
}

// probeListedDead pings the members that this node counts as dead but memberlist as alive, since an answer revives
// them. An overloaded node would miss the answers, and relies on redialling those members instead.
func (j *joiner) probeListedDead(ms *membership) {
	if j.delays.slow() {
		return
	}
	for _, id := range j.census.listedDead {
		ms.group.startIn(j.prober.probing, func() { j.prober.answersUDP(ms, id) })
	}
}

// pause returns how long to wait between join attempts. It is shorter while some node remains to be found.
func (j *joiner) pause(unmetSeeds bool) time.Duration {
	alone := j.table.countReachable() == 0
	switch {
	case j.retriesFast():
		return fastRetry
	case unmetSeeds, !j.arrival.done.Load(), !j.census.complete:
		return j.profile.rejoin
	case j.census.hasMissedRestart(0):
		return j.profile.rejoin
	case alone && len(j.cfg.Seeds)+len(j.census.old) > 0: // seeds may resolve to more the next time
		return j.profile.rejoin
	}
	return j.profile.rejoinIdle
}

// retriesFast reports whether joins should be retried quickly: the node has just started and has reached no member yet, and
// its clients are waiting for that.
func (j *joiner) retriesFast() bool {
	return len(j.cfg.Seeds) > 0 && time.Since(j.began) < fastRetryFor && j.table.countReachable() == 0
}

// unmetSeeds returns the seed addresses that no live member has, and that are worth a join. It skips
// those that lately answered without being a member's, such as a load balancer, unless this node
// reaches no member, or is a sidecar whose servers are all gone. Servers that return on empty disks
// know nobody, and must be found before the id of their new mesh is final.
func (j *joiner) unmetSeeds(seeds []netip.AddrPort) (unmet []target) {
	lost := j.table.countReachable() == 0 || (j.cfg.Sidecar && j.census.permanentGone && !j.census.permanentAlive)
	for _, s := range seeds {
		if !j.census.alive[s] && (lost || time.Since(j.nonMembers[s]) > nonMemberRetry) {
			unmet = append(unmet, target{addr: s})
		}
	}
	return unmet
}

// pickPushPullPeer picks a live member to exchange member lists with, if this node has missed the announcement of another
// member's restart. memberlist alone could take 90 s to repair that.
func (j *joiner) pickPushPullPeer() (picked []target) {
	if !j.census.hasMissedRestart(missedRestartAfter) || time.Since(j.pushPulledAt) < missedRestartAfter {
		return nil
	}
	j.pushPulledAt = time.Now()
	for _, member := range j.table.randomLive(1) {
		picked = append(picked, target{member.addr, member.ID})
	}
	return picked
}

// joinAll joins targets concurrently, and notes in j.nonMembers the addresses that answered but belong to no member.
func (j *joiner) joinAll(ms *membership, targets []target) {
	nonMember := make([]bool, len(targets))
	var joins sync.WaitGroup
	for i, t := range targets {
		joins.Go(func() { nonMember[i] = j.join(ms, t.addr, t.id) && !j.listedAt(t.addr) && !j.leftFrom(t.addr) })
	}
	joins.Wait()
	maps.DeleteFunc(j.nonMembers, func(_ netip.AddrPort, at time.Time) bool { return time.Since(at) > nonMemberRetry })
	for i, t := range targets {
		if nonMember[i] {
			j.nonMembers[t.addr] = time.Now()
		}
	}
}

// join exchanges member lists with one address. If both nodes count each other as dead, the first exchange only tells
// each that it was declared dead, and a second one carries their refutations.
func (j *joiner) join(ms *membership, addr netip.AddrPort, id string) (answered bool) {
	name := addr.String()
	if id != "" {
		name = idPrefix + id + "/" + name
	}
	for range 2 {
		if ms.ctx.Err() != nil || ms.leaving.Load() {
			break
		}
		if n, err := ms.list.Join([]string{name}); n == 0 || err != nil {
			failed := failedAttempt(target{addr, id}, err)
			if j.arrival.invite(failed) { // this node refused a mesh that it did not know, and now allows it
				continue
			}
			j.arrival.record(addr, failed)
			if j.table.countReachable() == 0 && ms.ctx.Err() == nil {
				j.logJoinFailure(addr.String(), failed.why)
			}
			break
		}
		j.arrival.record(addr, attempt{outcome: exchanged})
		answered = true
		sleep.Signal(j.wakeLinker)
		if !sleep.For(ms.ctx, joinCheckDelay) || j.listedAt(addr) {
			break
		}
	}
	return answered
}

// listedAt reports whether memberlist lists a member at addr that this node does not count as dead.
func (j *joiner) listedAt(addr netip.AddrPort) (listed bool) {
	j.table.each(func(r *record) { listed = listed || (r.shown.listed && r.status != Dead && r.shown.addr == addr) })
	return listed
}

// leftFrom reports whether a member at that address has said goodbye. It still answers while it stops.
func (j *joiner) leftFrom(addr netip.AddrPort) (left bool) {
	j.table.each(func(r *record) { left = left || (r.status == Left && r.shown.addr == addr) })
	return left
}

// logJoinFailure logs once a minute why a node that is alone cannot join.
func (j *joiner) logJoinFailure(address, why string) {
	if strings.Contains(why, errOtherMesh.Error()) {
		return // NotifyMerge has logged the details
	}
	j.warnOnceFor("join"+address+withoutPorts(why), "failed to join", "address", address, "told_others", j.Addr(), "err", why)
}
