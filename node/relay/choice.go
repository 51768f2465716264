package relay

import (
	"math/bits"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A node with consumers subscribes at every owner of a topic, unless the topic is wide: streams between all pairs would grow by the square.
// Then an owner has two kinds of subscribers.
//
// Its keepers, or permanent subscribers, are two nodes with consumers that stay subscribed. They get its messages without a delay, and keep its ephemeral channels and
// idle topics alive. Every node works out from the notes whose keeper it is.
//
// Helpers come when the owner marks the channel (announce.go): as waiting, if their consumers have room, or as queueing, if one is free. A
// few come at first, and four times as many with each step for as long as the mark stays. They leave when they have got nothing for a while.

const (
	eagerNodes = 16 // a topic on more nodes is wide
	keepers    = 2

	pollPeriod  = 250 * time.Millisecond // between polls of the notes and of the channels of wide topics
	warmUp      = 2 * pollPeriod         // until a node with new consumers is a keeper: by a lookup they come to all nodes at once
	helpStep    = 2 * pollPeriod         // in which an owner ends its mark if the helpers so far are enough
	helpTime    = 30 * time.Second       // without messages, after which a helper leaves
	keeperGrace = 2 * time.Second        // for the next keeper to subscribe
)

// choice decides at which owners one channel of this node subscribes. Only Run uses it.
type choice struct {
	self  string
	hash  uint32
	began time.Time
	usage func(owner string) (received uint64, anyUnanswered bool) // of the owner's messages

	recheck      time.Time              // when its warm-up is over, or the first lease ends; zero is never
	leases       map[string]lease       // by owner
	helpRequests map[string]helpRequest // of the other owners, if their messages wait
}

// lease is the reason for a subscription.
type lease struct {
	permanent bool      // it lasts; the other fields do not count
	until     time.Time // then it ends, unless it was used
	received  uint64    // messages of the owner when it began
}

// helpRequest is an owner's announcement that messages wait, to which this node has not responded yet.
type helpRequest struct {
	since time.Time // the consumers here have had room since then
	delay time.Duration
	call  marks
}

// choose returns the nodes from which the channel pulls now. Without notes, as for a topic on few nodes, that is all
// owners. Otherwise it is those that this node serves permanently or under a running lease. For other owners whose
// messages wait, it records when to help.
func (c *choice) choose(owners []string, notes map[string]Note, distances map[string]int) (chosen []string) {
	now, consumers := time.Now(), c.findConsumers(owners, notes)
	leases, helpRequests := map[string]lease{}, map[string]helpRequest{}
	warmedUp := notes == nil || now.Sub(c.began) >= warmUp
	c.recheck = time.Time{}
	if !warmedUp {
		c.recheck = c.began.Add(warmUp)
	}
	for _, owner := range owners {
		marked, hasNote := notes[owner].marksOf(c.hash)
		permanent := !hasNote || (warmedUp && consumers.nearest(owner, notes[owner]).hasKeeper(c.self, owner))
		l, stays := lease{permanent: true}, true
		if !permanent {
			l, stays = c.extend(owner, now)
		}
		if stays {
			leases[owner], chosen = l, append(chosen, owner)
			if !l.permanent && (c.recheck.IsZero() || l.until.Before(c.recheck)) {
				c.recheck = l.until
			}
		} else if marked&(waiting|queueing) != 0 {
			// Farther nodes help later, and each step brings in four times as many nodes of the ring.
			nodesAhead := consumers[area{}].between(owner, c.self) // on the ring of the whole mesh
			log4 := (bits.Len(uint(nodesAhead)) - 1) / 2
			steps := distances[owner] + log4
			helpRequests[owner] = helpRequest{since: c.helpRequests[owner].since, delay: time.Duration(steps) * helpStep, call: marked}
		}
	}
	c.leases, c.helpRequests = leases, helpRequests
	return chosen
}

// extend decides whether a temporary subscription at an owner goes on: its lease is renewed while it brings messages. A
// lease that was permanent gets a grace period, in which the next node subscribes.
func (c *choice) extend(owner string, now time.Time) (_ lease, stays bool) {
	l, exists := c.leases[owner]
	if !exists || now.Before(l.until) {
		return l, exists
	}
	received, anyUnanswered := c.usage(owner)
	if l.permanent {
		return lease{until: now.Add(keeperGrace), received: received}, true
	}
	return lease{until: now.Add(helpTime), received: received}, anyUnanswered || received != l.received
}

// poll grants a lease, a temporary subscription, for each owner whose messages have waited long enough while local
// consumers had room. It reports whether choose may return other owners now.
func (c *choice) poll(loadNow func() queue.Load) (changed bool) {
	now, load := time.Now(), queue.Load{}
	if len(c.helpRequests) > 0 {
		load = loadNow()
	}
	for owner, request := range c.helpRequests {
		ready := load.Free > 0 || (load.Room > 0 && request.call&waiting != 0)
		if !ready {
			request.since = time.Time{}
		} else if request.since.IsZero() {
			request.since = now
		}
		c.helpRequests[owner] = request
		if ready && now.Sub(request.since) >= request.delay {
			received, _ := c.usage(owner)
			c.leases[owner], changed = lease{until: now.Add(helpTime), received: received}, true
		}
	}
	return changed || (!c.recheck.IsZero() && !now.Before(c.recheck))
}

// pending reports whether time alone can change from which nodes the channel pulls, so that the choice needs polling.
func (c *choice) pending() bool { return len(c.helpRequests) > 0 || !c.recheck.IsZero() }

// area is a zone, a region or, as the zero value, the whole mesh.
type area struct {
	depth        int
	region, zone string
}

// areas returns the zone of a node, its region and the whole mesh. The depths tell them apart where names are empty.
func (n Note) areas() [distances]area {
	return [...]area{{2, n.Region, n.Zone}, {1, n.Region, ""}, {}}
}

// ring holds sorted ids of nodes. After the last one comes the first.
type ring []string

// rings holds the nodes with consumers of a channel in each area.
type rings map[area]ring

// findConsumers returns the nodes that have consumers of the channel, including this one, by zone, by region and for
// the whole mesh. notes are the nodes' announcements.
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
		for _, p := range notes[node].areas() {
			all[p] = append(all[p], node)
		}
	}
	return all
}

// nearest returns the nodes with consumers in the smallest area around an owner that has some besides the owner: its
// zone, its region or the mesh.
func (all rings) nearest(owner string, at Note) ring {
	for _, p := range at.areas() {
		if r := all[p]; len(r) > 1 || (len(r) == 1 && r[0] != owner) {
			return r
		}
	}
	return nil
}

// hasKeeper reports whether node must stay subscribed at owner. That duty falls to the first nodes that follow the
// owner on the ring, the sorted ids of the nodes with consumers.
func (r ring) hasKeeper(node, owner string) bool {
	_, found := slices.BinarySearch(r, node)
	return found && r.between(owner, node) < keepers
}

// between counts the nodes on the ring strictly between id, which need not be on it, and node.
func (r ring) between(id, node string) int {
	first, found := slices.BinarySearch(r, id)
	if found {
		first++
	}
	at, _ := slices.BinarySearch(r, node)
	return (at - first + len(r)) % len(r)
}
