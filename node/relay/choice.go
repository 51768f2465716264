package relay

import (
	"iter"
	"math/bits"
	"slices"
	"sync"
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
	now := time.Now()
	leases, helpRequests := map[string]lease{}, map[string]helpRequest{}
	warmedUp := notes == nil || now.Sub(c.began) >= warmUp
	c.recheck = time.Time{}
	if !warmedUp {
		c.recheck = c.began.Add(warmUp)
	}
	for owner, at := range c.ring(owners, notes) {
		permanent := !at.hasNote || (warmedUp && at.isKeeper)
		l, stays := lease{permanent: true}, true
		if !permanent {
			l, stays = c.extend(owner, now)
		}
		if stays {
			leases[owner], chosen = l, append(chosen, owner)
			if !l.permanent && (c.recheck.IsZero() || l.until.Before(c.recheck)) {
				c.recheck = l.until
			}
		} else if at.marks&(waiting|queueing) != 0 {
			// Farther nodes help later, and each step brings in four times as many nodes of the ring.
			log4 := (bits.Len(uint(at.nodesAhead)) - 1) / 2
			steps := distances[owner] + log4
			helpRequests[owner] = helpRequest{since: c.helpRequests[owner].since, delay: time.Duration(steps) * helpStep, call: at.marks}
		}
	}
	c.leases, c.helpRequests = leases, helpRequests
	slices.Sort(chosen)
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

// distanceTo returns the index of the smallest area that two nodes share.
func (n Note) distanceTo(other Note) int {
	switch {
	case n.Region != other.Region:
		return 2
	case n.Zone != other.Zone:
		return 1
	}
	return 0
}

// place says where an owner is on the ring, as seen from this node.
type place struct {
	marks      marks
	hasNote    bool
	nodesAhead int  // those with consumers that follow the owner sooner than this node does
	isKeeper   bool // this node must stay subscribed there
}

// ring yields each of the sorted owners with its place. After the last id comes the first. An owner's keepers are the
// first nodes with consumers that follow it, in the smallest area around it that has any: its zone, its region or the
// mesh. Every channel does this after each change of the members, so it is one pass, backwards from this node.
func (c *choice) ring(owners []string, notes map[string]Note) iter.Seq2[string, place] {
	return func(yield func(string, place) bool) {
		var passed [distances]int // nodes with consumers, in each area of this node
		consumers := sync.OnceValue(func() map[area]int { return c.countConsumers(owners, notes) })
		self, _ := slices.BinarySearch(owners, c.self)
		here := notes[c.self]
		for i := range owners {
			owner := owners[(self-1-i+len(owners))%len(owners)]
			note := notes[owner]
			distance := here.distanceTo(note)
			at := place{nodesAhead: passed[distances-1], isKeeper: passed[distance] < keepers}
			at.marks, at.hasNote = note.marksOf(c.hash)
			itself := 0
			if at.marks&consumed != 0 {
				itself = 1
			}
			for nearer := 0; nearer < distance && at.isKeeper; nearer++ {
				at.isKeeper = consumers()[note.areas()[nearer]] == itself
			}
			for shared := distance; shared < distances; shared++ {
				passed[shared] += itself
			}
			if !yield(owner, at) {
				return
			}
		}
	}
}

// countConsumers returns how many owners in each area have consumers of the channel.
func (c *choice) countConsumers(owners []string, notes map[string]Note) map[area]int {
	counts := map[area]int{}
	for _, owner := range owners {
		note := notes[owner]
		if has, _ := note.marksOf(c.hash); has&consumed != 0 {
			for _, a := range note.areas() {
				counts[a]++
			}
		}
	}
	return counts
}
