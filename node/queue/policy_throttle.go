package queue

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/limits"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// The node that has a message counts its delivery against max-rate and max-in-flight, wherever the
// consumer is. Package limits leases it a part of them. A channel that has used its lease is like
// one without messages. It wakes no consumer, reads no store and offers nothing to other nodes,
// until an answer, its timer or a new grant gives it more.

// throttle keeps a channel within its limits. Channel.mu guards it.
type throttle struct {
	channel *Channel

	// lease is this node's part of the channel's mesh-wide limits.
	lease *limits.Lease

	// A stray is a delivery that the node which has made it no longer counts; see limits.Use.

	// strays holds the ids of messages in flight to local consumers whose source node or journal this
	// node has lost. They count for max-in-flight here, because their source may no longer count
	// them.
	strays map[message.ID]bool

	// remoteStrays counts the deliveries that this node has made to consumers elsewhere, from a
	// journal that it no longer leads. They count for max-in-flight until the monotonic time
	// remoteStraysUntil, by when the next leader should count them.
	remoteStrays int

	// remoteStraysUntil is the monotonic time at which remoteStrays stop counting for max-in-flight.
	remoteStraysUntil int64

	// limitedBy names the setting that last held waiting messages back, at the monotonic time
	// limitedAt.
	limitedBy string
	limitedAt int64
}

const (
	// shownThrottled is how long a channel is shown as throttled after a limit held messages back.
	// If it is shorter, the state flickers; if it is longer, it is stale.
	shownThrottled = int64(time.Second)

	// adoptionTime is the time for a journal's next leader to count the deliveries of this node. If
	// it is shorter, max-in-flight can be exceeded; if it is longer, slots stay unused.
	adoptionTime = int64(2 * time.Second)
)

// setThrottle makes the channel follow the max-rate and max-in-flight of its policy. c.mu is held.
func (c *Channel) setThrottle() {
	p := c.policy
	if p == nil || !p.Throttles() || c.ended {
		c.throttle.close()
		c.throttle = nil
		return
	}
	limit := limits.Limit{InFlight: p.MaxInFlight, Rate: p.MaxRate.PerSecond()}
	if c.throttle != nil {
		c.throttle.lease.SetLimit(limit)
		return
	}
	c.throttle = &throttle{channel: c}
	c.throttle.lease = c.options.Limits().Open(limits.Name{Topic: c.topic, Channel: c.name}, c.throttle, limit)
}

// close gives the channel's part of the limits back to the mesh. t may be nil.
func (t *throttle) close() {
	if t != nil {
		t.lease.Close()
	}
}

// spend counts deliveries against the rate, or takes them back if n is negative. A nil throttle
// counts nothing.
func (t *throttle) spend(n int) {
	if t != nil {
		t.lease.Spend(n)
	}
}

// allowance returns how many of its own messages max-rate and max-in-flight let the channel deliver
// now, or math.MaxInt without those limits. c.mu is held.
func (c *Channel) allowance() int {
	if c.throttle == nil {
		return math.MaxInt
	}
	return c.throttle.allowance()
}

// allowance returns how many deliveries max-in-flight and max-rate allow now. If they hold messages
// back, it records which setting does so, and sets the timer for the next token.
func (t *throttle) allowance() int {
	c, q := t.channel, &t.channel.contents
	if len(t.strays)+t.remoteStrays > 0 {
		t.lease.Changed()
	}
	waiting := !c.pausedOrExiting() && q.depth() > 0
	a := t.lease.Allow(t.inFlight(), waiting)
	if a.Count == 0 && waiting {
		_, now := q.clock()
		if a.Binds && q.hasWaiting() {
			t.limitedBy, t.limitedAt = policy.MaxInFlight, now
			if a.ByRate {
				t.limitedBy = policy.MaxRate
			}
		}
		if a.Wait > 0 {
			q.timer.set(now, now+int64(a.Wait))
		}
	}
	return a.Count
}

// inFlight counts the channel's own messages that consumers have. Dead letters are in flight to none.
func (t *throttle) inFlight() int {
	c := t.channel
	if c.dead != nil {
		return c.contents.inFlight.ownCount() - c.dead.unanswered()
	}
	return c.contents.inFlight.ownCount()
}

// Visit calls f with the channel's deliveries and demand, while the channel is locked. If f reports
// that it has raised this node's part of the limits, consumers are woken. It implements
// limits.Channel.
func (t *throttle) Visit(f func(limits.Use) (raised bool)) {
	c := t.channel
	c.mu.Lock()
	if f(t.use()) {
		c.unlockAndDispatch()
	} else {
		c.mu.Unlock()
	}
}

// use describes the channel's deliveries and demand, by which the mesh divides the limits. c.mu is
// held.
func (t *throttle) use() limits.Use {
	c, q := t.channel, &t.channel.contents
	u := limits.Use{
		InFlight: t.inFlight(), Relayed: c.outlet != nil || c.inlet != nil, Strays: t.countStrays(),
		Recovering: slices.ContainsFunc(q.stores, func(s store) bool { return s.recovering }),
	}
	for _, s := range q.inFlight.consumers() {
		if s.isProxy() {
			u.Adopted += s.unanswered()
		}
	}
	if c.pausedOrExiting() {
		return u
	}
	u.Waiting = q.memory.Len() + q.quarantine.waiting()
	if !q.hasKeys() { // with keys, stored messages may be blocked
		u.Waiting += int(q.available())
	}
	for _, s := range c.consumers {
		if u.Room >= u.Waiting {
			break
		}
		if s.isConnected() { // not capacity, which is 0 for a consumer that waits for a suspected poison message
			u.Room += max(s.readyCount-s.unanswered(), 0)
		}
	}
	return u
}

// LenderLost says that the relay has lost its subscription at a node. That node may have died, and
// the messages that consumers have from it must still count for max-in-flight. tag is the relay tag
// of any of them.
func (c *Channel) LenderLost(tag uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.throttle == nil {
		return
	}
	for f := range c.contents.inFlight.all {
		if !f.isOwn() && isSameSourceNode(f.message.RelayTag(), tag) {
			c.throttle.addStray(f.id)
		}
	}
}

// storeLost keeps the messages in flight from a store counting for max-in-flight, when the channel
// is about to lose that store. t may be nil. c.mu is held.
func (t *throttle) storeLost(s Store) {
	if t == nil {
		return
	}
	q := &t.channel.contents
	_, now := q.clock()
	isCopy, lost := q.copiesOf(s), 0
	for f := range q.inFlight.all {
		if f.consumer.forDeadLetters || !isCopy(&f.message) {
			continue
		}
		lost++
		if f.consumer.isConnected() {
			t.addStray(f.id)
		} else {
			t.remoteStrays, t.remoteStraysUntil = t.remoteStrays+1, now+adoptionTime
		}
	}
	t.lease.Strand(lost)
}

// addStray makes a delivery count for max-in-flight here, because the node that made it no longer
// counts it.
func (t *throttle) addStray(id message.ID) {
	if t.strays == nil {
		t.strays = map[message.ID]bool{}
	}
	t.strays[id] = true
	t.lease.Changed()
}

// countStrays counts the deliveries that still count for max-in-flight here although their source
// node or journal is lost. It first forgets those that have ended or are this node's own again.
func (t *throttle) countStrays() int {
	q := &t.channel.contents
	maps.DeleteFunc(t.strays, func(id message.ID, _ bool) bool {
		f, _ := q.inFlight.get(id)
		return f == nil || f.isOwn()
	})
	if t.remoteStrays > 0 {
		if _, now := q.clock(); now < t.remoteStraysUntil {
			q.timer.set(now, t.remoteStraysUntil)
		} else {
			t.remoteStrays = 0
		}
	}
	return len(t.strays) + t.remoteStrays
}

// hasWaiting reports whether the channel has messages that are due. q.mu is held.
func (q *contents) hasWaiting() bool { return q.memory.Len() > 0 || q.count(allWaiting) > 0 }

// deliverable reports whether the channel has a local message to hand out: a waiting one that max-rate and
// max-in-flight allow, or a suspected poison message that must go to another node. c.mu is held.
func (c *Channel) deliverable() bool {
	q := &c.contents
	// With keys, only memory counts: such a channel reads ahead by itself, and stored messages may
	// be blocked.
	waits := q.memory.Len() > 0 || (!q.hasKeys() && q.available() > 0 && !c.intake.waits)
	return (waits && c.allowance() > 0) || q.quarantine.needsRelay(c)
}

// throttledBy returns the setting that holds waiting messages back, or has done so within the last
// second. That is "memory" if the node's budget does. Otherwise it returns "". c.mu is held.
func (c *Channel) throttledBy() string {
	if c.pausedBy == 0 && c.intake.isHeldBack() {
		return "memory"
	}
	t := c.throttle
	if t == nil || c.pausedBy != 0 || !c.contents.hasWaiting() {
		return ""
	}
	t.allowance() // renews limitedAt if a limit holds messages back now
	if _, now := c.contents.clock(); now-t.limitedAt > shownThrottled {
		return ""
	}
	return t.limitedBy
}
