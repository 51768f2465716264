package gossip

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	maxJoins        = 3                // attempts at once
	resolveEvery    = lookupTimeout    // while a member is missing
	foreignRetry    = time.Minute      // pause before retrying an address that answers but is no member's (our own, a load balancer's)
	recentlyMissing = 10 * time.Minute // all nodes look for a member that is missing for less than this; later they take turns
	joinCheckDelay  = 250 * time.Millisecond
)

// joiner finds nodes that should be members. Only joinLoop uses its fields, except for seeds.
type joiner struct {
	*node
	prober        *prober
	seeds         sync.Map  // the last known addresses by seed: attempts to join go on while a resolver is slow or down
	lookedUp      time.Time // when the last look-up of all seeds began
	membersFile   membersFile
	foreign       map[netip.AddrPort]time.Time // addresses that are no member's, and when they answered
	completeSince time.Time                    // since when no member is missing
}

// joinLoop looks for missing members, forever. memberlist does not: after a partition of some twenty seconds its two halves
// have forgotten each other.
func (j *joiner) joinLoop(ctx context.Context, l *membership) {
	for ctx.Err() == nil {
		absent, missing := j.joinTargets(l, j.seedAddresses(ctx, l))
		pause := j.profile.rejoinIdle
		if missing {
			pause = j.profile.rejoin
		}
		next := time.After(jitter(pause))
		j.joinSome(l, absent)
		j.membersFile.save(j.node)
		select {
		case <-ctx.Done():
		case <-j.joinKick: // changes come in bursts
			sleep.For(ctx, j.profile.rejoin/10)
		case <-next:
		}
	}
}

// joinTargets returns the addresses to join now, each with the id of its member. The id is empty for seeds and for releases without
// envelopes. It also reports whether to check again soon.
func (j *joiner) joinTargets(l *membership, seeds []netip.AddrPort) (absent map[netip.AddrPort]string, missing bool) {
	members := j.table.members()
	alive := map[netip.AddrPort]bool{j.advertise: true}
	absent = make(map[netip.AddrPort]string)
	living := j.table.countAlive()
	share := func(since time.Time) bool { return time.Since(since) < recentlyMissing || rand.IntN(living+1) == 0 }
	for _, o := range members {
		addr, err := netip.ParseAddrPort(o.Addr)
		if err != nil || addr.Port() == 0 {
			continue
		}
		switch {
		case o.Status == Left:
		case o.Status.Alive() && o.listed:
			alive[addr] = true
		case o.listed: // memberlist already lists it, so a join would change nothing; probe it instead
			l.group.start(func() { j.prober.answersUDP(l, o.ID) })
			missing = true
		default:
			missing = true
			if share(o.Since) {
				absent[addr] = ""
				if o.meta.addressed {
					absent[addr] = o.ID
				}
			}
		}
	}
	unmet := false
	for _, s := range seeds {
		if !alive[s] && (living == 0 || time.Since(j.foreign[s]) > foreignRetry) {
			absent[s], unmet = "", true
		}
	}
	maps.DeleteFunc(absent, func(a netip.AddrPort, _ string) bool { return alive[a] })
	j.reviewIdentity(members, !missing && (!unmet || time.Since(j.started) > recentlyMissing))
	sought := len(j.cfg.Seeds) > 0 // which may resolve to more the next time
	return absent, missing || living == 0 && sought || unmet
}

// joinSome joins up to maxJoins addresses concurrently, picked in map order.
func (j *joiner) joinSome(l *membership, absent map[netip.AddrPort]string) {
	strangers := make(chan netip.AddrPort, maxJoins)
	var joins sync.WaitGroup
	tried := 0
	for addr, id := range absent {
		if tried++; tried > maxJoins {
			break
		}
		joins.Go(func() {
			if j.join(l, addr, id) && !j.listedAt(addr) {
				strangers <- addr
			}
		})
	}
	joins.Wait()
	close(strangers)
	for addr := range strangers {
		j.foreign[addr] = time.Now()
	}
}

// join exchanges members with one address. If both sides had counted each other as dead, each refutes that only after it has
// received it, so a second exchange may be needed.
func (j *joiner) join(l *membership, addr netip.AddrPort, id string) (answered bool) {
	name := addr.String()
	if id != "" {
		name = byID + id + "/" + name
	}
	for range 2 {
		if l.ctx.Err() != nil || l.leaving.Load() {
			break
		}
		if n, err := l.list.Join([]string{name}); n == 0 || err != nil {
			if j.table.countAlive() == 0 && l.ctx.Err() == nil {
				j.logJoinFailure(addr.String(), id, err)
			}
			break
		}
		answered = true
		kick(j.linkKick)
		if !sleep.For(l.ctx, joinCheckDelay) || j.listedAt(addr) {
			break
		}
	}
	return answered
}

// listedAt reports whether memberlist counts a node at that address as alive.
func (j *joiner) listedAt(addr netip.AddrPort) bool {
	return slices.ContainsFunc(j.table.members(), func(o Member) bool { return o.listed && o.Status != Dead && o.Addr == addr.String() })
}

// logJoinFailure logs once a minute why a node that is alone cannot join. memberlist's errors are texts, in lists of one.
func (j *joiner) logJoinFailure(address, id string, err error) {
	why := fmt.Sprint(err)
	if _, after, ok := strings.Cut(why, "failed to join "+address+": "); ok {
		why = strings.TrimSpace(after)
	}
	switch hungUp := strings.HasSuffix(why, "EOF") || strings.HasSuffix(why, "connection reset by peer"); {
	case strings.Contains(why, errOtherMesh.Error()):
		return // NotifyMerge has logged the details
	case hungUp && id != "":
		why = "it hung up: the address may belong to another node now"
	case hungUp:
		why = "it hung up: its cluster name may be another one"
	}
	j.warnOnceFor("join"+address+withoutPorts(why), "failed to join", "address", address, "told_others", j.Addr(), "err", why)
}
