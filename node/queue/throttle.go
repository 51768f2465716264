package queue

import (
	"math"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// The node that has a message counts its delivery against max-rate and max-in-flight, wherever the consumer is. So nodes need not talk
// about it: each keeps to its share. A channel that has used its share is like one without messages. It wakes no consumer, reads no store
// and offers nothing to other nodes, until an answer or its alarm gives it more.

// Share is a node's part of the limits that hold for the whole mesh. The zero value is all of them.
type Share struct {
	Others int // nodes that deliver messages of the topic besides this one
	Before int // those of them that get more where a limit cannot be divided evenly
}

// of divides a limit evenly among the nodes, and returns this node's part, which is at least 1. The remainder goes to
// the first nodes, one each; s.Before is this node's position.
func (s Share) of(limit int) int {
	nodes := s.Others + 1
	return max((limit+nodes-1-s.Before)/nodes, 1)
}

// throttle is this node's share of a channel's limits. Channel.mu guards it.
type throttle struct {
	inFlight int     // 0 is no limit
	rate     float64 // deliveries in a nanosecond; 0 is no limit
	tokens   float64 // deliveries that the rate allows
	filledAt int64   // when tokens was computed, on the monotonic clock

	limitedBy string // the setting that last held waiting messages back
	limitedAt int64  // when it did
}

const (
	burstTime      = float64(100 * time.Millisecond) // the burst size as a time, so that a late consumer or a relay's round trip loses none
	shownThrottled = int64(time.Second)              // how long a channel is shown as throttled after a limit held messages back
)

// Reshare recomputes this node's share of max-rate and max-in-flight for all channels.
func (b *Broker) Reshare() {
	for _, t := range b.Topics() {
		t.Reshare()
	}
}

// Reshare recomputes this node's share of max-rate and max-in-flight for the topic's channels.
func (t *Topic) Reshare() {
	t.mu.Lock() // waits for a channel that is being inserted, which may have the old share
	channels := t.route.Load().channels
	t.mu.Unlock()
	for _, c := range channels {
		c.setShare()
	}
}

// setShare recomputes this node's share of max-rate and max-in-flight.
func (c *Channel) setShare() {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	c.setThrottle()
}

// setThrottle sets this node's share of max-rate and max-in-flight, which hold for the whole mesh. c.mu is held.
func (c *Channel) setThrottle() {
	p := c.policy
	if p == nil || !p.Throttles() {
		c.throttle = nil
		return
	}
	if c.throttle == nil {
		c.throttle = &throttle{}
	}
	t, share := c.throttle, Share{}
	isHome := !p.Home.IsZero() && !c.away() // a topic's home has all new messages, so it gets the whole limit
	if !isHome {
		share = c.options.Share(c.topic)
	}
	_, now := c.contents.clock()
	t.fill(now)
	if t.rate == 0 { // a new rate limit allows one delivery at once
		t.tokens = 1
	}
	t.rate, t.inFlight = p.MaxRate.PerSecond()/float64(time.Second)/float64(share.Others+1), 0
	if p.MaxInFlight > 0 {
		t.inFlight = share.of(p.MaxInFlight)
	}
}

// fill adds the tokens that have accrued since its last call, up to the burst size.
func (t *throttle) fill(now int64) {
	burst := 1 + burstTime*t.rate
	t.tokens = min(t.tokens+float64(now-t.filledAt)*t.rate, burst)
	t.filledAt = now
}

// spend counts deliveries against the rate, or takes them back if n is negative. A nil throttle counts nothing.
func (t *throttle) spend(n int) {
	if t != nil {
		t.tokens -= float64(n)
	}
}

// allowance returns how many of its own messages the channel may deliver now. c.mu is held.
func (c *Channel) allowance() int {
	if c.throttle == nil {
		return math.MaxInt
	}
	return c.throttledAllowance()
}

// throttledAllowance returns how many deliveries max-in-flight and max-rate allow now. If they hold messages back, it
// records which setting does so, and sets the alarm for the next token.
func (c *Channel) throttledAllowance() int {
	q := &c.contents
	t := c.throttle
	_, now := q.clock()
	n, setting := math.MaxInt32, policy.MaxInFlight
	if t.inFlight > 0 {
		n = t.inFlight - q.inFlight.own()
		if c.dead != nil {
			n += c.dead.deadlines.count // dead letters are in flight to no consumer, and so do not count
		}
	}
	if t.fill(now); t.rate > 0 && n > 0 {
		n, setting = int(min(t.tokens, float64(n))), policy.MaxRate
	}
	if n <= 0 && !c.pausedOrExiting() && q.depth() > 0 {
		if q.hasWaiting() {
			t.limitedBy, t.limitedAt = setting, now
		}
		if setting == policy.MaxRate {
			untilNextToken := int64((1-t.tokens)/t.rate) + 1 // rounded up
			q.alarm.set(now, now+untilNextToken)
		}
	}
	return max(n, 0)
}

// hasWaiting reports whether the channel has messages that are due. q.mu is held.
func (q *contents) hasWaiting() bool { return q.memory.count > 0 || q.count(allWaiting) > 0 }

// deliverable reports whether the channel has a local message to hand out: a waiting one that max-rate and
// max-in-flight allow, or a suspected poison message that must go to another node. c.mu is held.
func (c *Channel) deliverable() bool {
	q := &c.contents
	// With keys, only memory counts: such a channel reads ahead by itself, and stored messages may be blocked.
	waits := q.memory.count > 0 || (!q.hasKeys() && q.available() > 0)
	return (waits && c.allowance() > 0) || q.quarantine.needsRelay(c)
}

// throttledBy returns the setting that holds waiting messages back, or has done so within the last second. Otherwise it
// returns "". c.mu is held.
func (c *Channel) throttledBy() string {
	t := c.throttle
	if t == nil || c.pausedBy != 0 || !c.contents.hasWaiting() {
		return ""
	}
	if c.allowance() > 0 && t.filledAt-t.limitedAt > shownThrottled { // allowance has set filledAt to now
		return ""
	}
	return t.limitedBy
}
