package relay

import (
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A node with consumers subscribes at every source node of a topic, unless the topic is wide: streams
// between all pairs would grow by the square. Then a source node has two kinds of subscribers.
//
// Its permanent subscribers are two nodes with consumers that stay subscribed. They get its messages
// without a delay, and keep its ephemeral channels and idle topics alive. Every node works out from
// the notes whose permanent subscriber it is.
//
// Helpers come when the source node flags the channel (announce.go): as waiting, if their consumers
// have room, or as queueing, if one is free. A few come at first, and four times as many with each
// step for as long as the flag stays. They leave when they have got nothing for a while.

const (
	// maxNarrowNodes is the most nodes on which a topic is not wide. A higher limit costs streams by
	// the square, and with a lower one more backlogs wait for helpers.
	maxNarrowNodes = 16

	// permanentSubscribers is how many nodes stay subscribed at each source node of a wide topic.
	// With one, its failure would leave a gap. More cost streams.
	permanentSubscribers = 2

	// pollPeriod is the time between polls of the notes and of the channels of wide topics. A shorter
	// one costs an idle node CPU, and a longer one brings help later.
	pollPeriod = 250 * time.Millisecond

	// warmUp is how long a node with new consumers waits before it becomes a permanent subscriber. A
	// lookup brings consumers to all nodes at once, and until their notes arrive, each would
	// subscribe everywhere.
	warmUp = 2 * pollPeriod

	// helpStep is the time between waves of helpers. It must let a source node withdraw its request
	// if those so far are enough. A longer one works off a backlog later.
	helpStep = 2 * pollPeriod

	// helpTime is how long a helper stays without getting messages. A shorter time makes each burst
	// ask again, and a longer one keeps idle streams.
	helpTime = 30 * time.Second

	// handoverGrace is how long a former permanent subscriber stays, so that the next one subscribes
	// first.
	handoverGrace = 2 * time.Second
)

// choice decides at which source nodes one channel of this node subscribes. Only Run uses it.
type choice struct {
	// self is the id of this node.
	self string

	// hash stands for the channel's name in notes.
	hash uint32

	// began is when the channel got consumers. warmUp counts from then.
	began time.Time

	// usage returns how many messages the channel has received from a node, and whether it still
	// holds any.
	usage func(node string) (received uint64, anyUnanswered bool)

	// recheck is when choose must run again, because the warm-up or the first lease ends. Zero is
	// never.
	recheck time.Time

	// leases has an entry for each source node at which the channel is to be subscribed.
	leases map[string]lease

	// helpRequests has the source nodes without a lease that ask for help.
	helpRequests map[string]helpRequest
}

// lease says for how long a channel stays subscribed at one source node.
type lease struct {
	// permanent makes the lease last for as long as choose grants it. The other fields then do not
	// count.
	permanent bool

	// until is when a temporary lease ends, unless it was used.
	until time.Time

	// received is the count of the source node's messages when the lease began. A change shows that
	// it was used.
	received uint64
}

// helpRequest is a source node's announcement that messages wait, to which this node has not
// responded yet.
type helpRequest struct {
	// since is the time from which the consumers here could have helped without a break. It is zero
	// while they cannot.
	since time.Time

	// delay is how long the consumers here must have been able to take messages before this node
	// subscribes. It is longer for a distant node, so that nearer nodes help first.
	delay time.Duration

	// helpFlag has the source node's flags. For waiting, any room here will do; queueing needs a free
	// consumer.
	helpFlag channelFlags
}

// choose returns the nodes from which the channel pulls now, sorted: the source nodes without a note,
// those of which this node is a permanent subscriber, and those with a running lease. For other
// source nodes whose messages wait, it records when to help.
func (c *choice) choose(r ring, distances map[string]int) []string {
	now := time.Now()
	leases, helpRequests := map[string]lease{}, map[string]helpRequest{}
	warmedUp := r.notes == nil || now.Sub(c.began) >= warmUp
	c.recheck = time.Time{}
	if !warmedUp {
		c.recheck = c.began.Add(warmUp)
	}
	for _, node := range r.withoutNote {
		leases[node] = lease{permanent: true}
	}
	for node, at := range r.walk(c.self, c.hash) {
		if warmedUp && at.isPermanent {
			leases[node] = lease{permanent: true}
		} else if at.flags&helpFlags != 0 {
			// Farther nodes help later, and each step brings in four times as many nodes of the ring.
			log4 := (bits.Len(uint(at.nodesAhead)) - 1) / 2
			steps := distances[node] + log4
			helpRequests[node] = helpRequest{since: c.helpRequests[node].since, delay: time.Duration(steps) * helpStep, helpFlag: at.flags}
		}
	}
	for node, old := range c.leases {
		if leases[node].permanent || !r.has(node) {
			continue
		}
		if l, stays := c.extend(node, old, now); stays {
			leases[node] = l
			delete(helpRequests, node)
			if c.recheck.IsZero() || l.until.Before(c.recheck) {
				c.recheck = l.until
			}
		}
	}
	c.leases, c.helpRequests = leases, helpRequests
	return slices.Sorted(maps.Keys(leases))
}

// extend decides whether a temporary subscription at a source node goes on: its lease is renewed
// while it brings messages. A lease that was permanent gets a grace period, in which the next node
// subscribes.
func (c *choice) extend(node string, l lease, now time.Time) (_ lease, stays bool) {
	if now.Before(l.until) {
		return l, true
	}
	received, anyUnanswered := c.usage(node)
	if l.permanent {
		return lease{until: now.Add(handoverGrace), received: received}, true
	}
	return lease{until: now.Add(helpTime), received: received}, anyUnanswered || received != l.received
}

// poll grants a lease, a temporary subscription, for each source node whose messages have waited long
// enough while local consumers had room. It reports whether choose may return other source nodes now.
func (c *choice) poll(loadNow func() queue.Load) (changed bool) {
	now, load := time.Now(), queue.Load{}
	if len(c.helpRequests) > 0 {
		load = loadNow()
	}
	for node, request := range c.helpRequests {
		ready := load.Free > 0 || (load.Room > 0 && request.helpFlag&waiting != 0)
		if !ready {
			request.since = time.Time{}
		} else if request.since.IsZero() {
			request.since = now
		}
		c.helpRequests[node] = request
		if ready && now.Sub(request.since) >= request.delay {
			received, _ := c.usage(node)
			c.leases[node], changed = lease{until: now.Add(helpTime), received: received}, true
		}
	}
	return changed || (!c.recheck.IsZero() && !now.Before(c.recheck))
}

// pending reports whether time alone can change from which nodes the channel pulls, so that the choice needs polling.
func (c *choice) pending() bool { return len(c.helpRequests) > 0 || !c.recheck.IsZero() }
