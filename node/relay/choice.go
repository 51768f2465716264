package relay

import (
	"math/bits"
	"slices"
	"time"
)

// A node with consumers subscribes at every owner of a topic, unless the topic is wide: streams between all pairs would grow by the square.
// Then an owner has two kinds of subscribers.
//
// Its keepers are two nodes with consumers that stay subscribed. They get its messages without a delay, and keep its ephemeral channels and
// idle topics alive. Every node works out from the notes whose keeper it is.
//
// Helpers come when the owner marks the channel as waiting (announce.go) and their consumers have room: a few at first, and four times as many
// with each step for as long as the mark stays. They leave when they have got nothing for a while.

const (
	eagerNodes = 16 // a topic on more nodes is wide
	keepers    = 2

	lookPeriod = 250 * time.Millisecond // between looks at the notes and at the channels of wide topics
	settleTime = 2 * lookPeriod         // until a node with new consumers is a keeper: by a lookup they come to all nodes at once
	helpStep   = 2 * lookPeriod         // in which an owner ends its mark if the helpers so far are enough
	helpTime   = 30 * time.Second       // without messages, after which a helper leaves
	handOver   = 2 * time.Second        // for the next keeper to subscribe
)

// choice decides at which owners one channel of this node subscribes. Only Run uses it.
type choice struct {
	self  string
	hash  uint32
	began time.Time
	usage func(owner string) (received uint64, holds bool) // of the owner's messages

	recheck time.Time        // when it is settled, or the first lease ends; zero is never
	leases  map[string]lease // by owner
	calls   map[string]call  // of the other owners, if their messages wait
}

// lease is the reason for a subscription.
type lease struct {
	standing bool      // it lasts; the other fields do not count
	until    time.Time // then it ends, unless it was used
	received uint64    // messages of the owner when it began
}

// call is an owner's mark that this node has yet to follow.
type call struct {
	since time.Time // the consumers here have had room since then
	delay time.Duration
}

// choose returns those of the owners at which the channel subscribes now. notes is nil unless the topic is wide.
func (c *choice) choose(owners []string, notes map[string]Note, distances map[string]int) (chosen []string) {
	now, consumers := time.Now(), c.findConsumers(owners, notes)
	leases, calls := map[string]lease{}, map[string]call{}
	settled := notes == nil || now.Sub(c.began) >= settleTime
	c.recheck = time.Time{}
	if !settled {
		c.recheck = c.began.Add(settleTime)
	}
	for _, owner := range owners {
		has, announces := notes[owner].marksOf(c.hash)
		l, stays := lease{standing: true}, true
		if announces && !(settled && consumers.nearest(owner, notes[owner]).hasKeeper(c.self, owner)) {
			l, stays = c.extend(owner, now)
		}
		if stays {
			leases[owner], chosen = l, append(chosen, owner)
			if !l.standing && (c.recheck.IsZero() || l.until.Before(c.recheck)) {
				c.recheck = l.until
			}
		} else if has&waiting != 0 {
			steps := distances[owner] + (bits.Len(uint(consumers[place{}].between(owner, c.self)))-1)/2
			calls[owner] = call{since: c.calls[owner].since, delay: time.Duration(steps) * helpStep}
		}
	}
	c.leases, c.calls = leases, calls
	return chosen
}

// extend returns the lease at an owner whose keeper this node is not, and whether there is one.
func (c *choice) extend(owner string, now time.Time) (lease, bool) {
	l, exists := c.leases[owner]
	if !exists || now.Before(l.until) {
		return l, exists
	}
	received, holds := c.usage(owner)
	if l.standing {
		return lease{until: now.Add(handOver), received: received}, true
	}
	return lease{until: now.Add(helpTime), received: received}, holds || received != l.received
}

// look follows the calls whose turn has come, and reports whether choose may return other owners now.
func (c *choice) look(hasRoom func() bool) (more bool) {
	now, room := time.Now(), len(c.calls) > 0 && hasRoom()
	for owner, one := range c.calls {
		if !room {
			one.since = time.Time{}
		} else if one.since.IsZero() {
			one.since = now
		}
		c.calls[owner] = one
		if room && now.Sub(one.since) >= one.delay {
			received, _ := c.usage(owner)
			c.leases[owner], more = lease{until: now.Add(helpTime), received: received}, true
		}
	}
	return more || !c.recheck.IsZero() && !now.Before(c.recheck)
}

// pending reports whether the choice can change while the owners and their notes stay the same.
func (c *choice) pending() bool { return len(c.calls) > 0 || !c.recheck.IsZero() }

// place is a zone, a region or, as the zero value, the whole mesh.
type place struct {
	depth        int
	region, zone string
}

// places returns where a node is, the smallest place first.
func (n Note) places() [distances]place {
	return [...]place{{2, n.Region, n.Zone}, {1, n.Region, ""}, {}}
}

// ring holds sorted ids of nodes. After the last one comes the first.
type ring []string

// rings holds the nodes with consumers of a channel in each place.
type rings map[place]ring

func (c *choice) findConsumers(owners []string, notes map[string]Note) rings {
	if notes == nil {
		return nil
	}
	nodes := []string{c.self}
	for _, node := range owners {
		if has, _ := notes[node].marksOf(c.hash); has&consumed != 0 {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	all := rings{}
	for _, node := range nodes {
		for _, p := range notes[node].places() {
			all[p] = append(all[p], node)
		}
	}
	return all
}

// nearest returns the ring of an owner's smallest place that has another node.
func (all rings) nearest(owner string, at Note) ring {
	for _, p := range at.places() {
		if r := all[p]; len(r) > 1 || len(r) == 1 && r[0] != owner {
			return r
		}
	}
	return nil
}

// hasKeeper reports whether a node is among the first of the ring that follow an owner.
func (r ring) hasKeeper(node, owner string) bool {
	_, found := slices.BinarySearch(r, node)
	return found && r.between(owner, node) < keepers
}

// between counts the nodes after any id and before a node of the ring.
func (r ring) between(id, node string) int {
	first, found := slices.BinarySearch(r, id)
	if found {
		first++
	}
	at, _ := slices.BinarySearch(r, node)
	return (at - first + len(r)) % len(r)
}
