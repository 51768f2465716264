package relay

import (
	"maps"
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

// choose returns the nodes from which the channel pulls now, sorted: the owners without a note, those that this node
// keeps, and those with a running lease. For other owners whose messages wait, it records when to help.
func (c *choice) choose(r ring, distances map[string]int) []string {
	now := time.Now()
	leases, helpRequests := map[string]lease{}, map[string]helpRequest{}
	warmedUp := r.notes == nil || now.Sub(c.began) >= warmUp
	c.recheck = time.Time{}
	if !warmedUp {
		c.recheck = c.began.Add(warmUp)
	}
	for _, owner := range r.withoutNote {
		leases[owner] = lease{permanent: true}
	}
	for owner, at := range r.walk(c.self, c.hash) {
		if warmedUp && at.isKeeper {
			leases[owner] = lease{permanent: true}
		} else if at.marks&calls != 0 {
			// Farther nodes help later, and each step brings in four times as many nodes of the ring.
			log4 := (bits.Len(uint(at.nodesAhead)) - 1) / 2
			steps := distances[owner] + log4
			helpRequests[owner] = helpRequest{since: c.helpRequests[owner].since, delay: time.Duration(steps) * helpStep, call: at.marks}
		}
	}
	for owner, old := range c.leases {
		if leases[owner].permanent || !r.has(owner) {
			continue
		}
		if l, stays := c.extend(owner, old, now); stays {
			leases[owner] = l
			delete(helpRequests, owner)
			if c.recheck.IsZero() || l.until.Before(c.recheck) {
				c.recheck = l.until
			}
		}
	}
	c.leases, c.helpRequests = leases, helpRequests
	return slices.Sorted(maps.Keys(leases))
}

// extend decides whether a temporary subscription at an owner goes on: its lease is renewed while it brings messages. A
// lease that was permanent gets a grace period, in which the next node subscribes.
func (c *choice) extend(owner string, l lease, now time.Time) (_ lease, stays bool) {
	if now.Before(l.until) {
		return l, true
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
