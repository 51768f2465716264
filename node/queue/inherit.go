package queue

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// A delivery outlives its leader. Before a channel reads a journal that this node has taken over, or has opened after a restart, it asks all
// nodes about the messages that may have been in flight (claims.go). Those that a consumer has or has answered go in flight again, to a
// proxy. So they hold their keys and count for limits like any others. The proxy asks again until all are answered or have timed out.
//
// A message that no node claims is delivered again: at once or, with a key, when it would have timed out.

// Inherited is a Store that may have had messages in flight before the channel got it.
type Inherited interface {
	// HasUnfinished is false if it certainly had none. It is called with the channel locked.
	HasUnfinished() bool

	// EachTried calls visit with batches of the messages that may have been in flight, and stops at an error.
	EachTried(visit func(batch []message.Message, lend Lend) error) error
}

// Lend passes the wanted messages of such a batch to deliver, unless their store no longer has them.
type Lend func(wanted func(*message.Message) bool, deliver func([]message.Message))

const (
	claimPause = 200 * time.Millisecond // between two questions of a proxy
	claimGrace = 2 * time.Second        // for a TOUCH or an answer just before the timeout to become known
)

// proxy has inherited messages in flight, on behalf of the consumers that have them. It takes no others.
type proxy struct{ *Subscription }

func (proxy) Wake()          {}
func (proxy) Close()         {}
func (proxy) String() string { return "a consumer of the previous leader" }

func isReplicated(s Store) bool { return s.Standing().Safety > policy.Safety(policy.Synced) }

// inheritLocal inherits from this node's own last run, once it can reach the others.
func (c *Channel) inheritLocal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.stores {
		if !isReplicated(s) {
			c.inherit(s)
		}
	}
}

// inherit stops reading from a store until its messages in flight are found. c.mu is held.
func (c *Channel) inherit(s store) {
	from, is := s.Store.(Inherited)
	if !is || c.options.Claims == nil || !from.HasUnfinished() || seeded.Sometimes(seeded.ForgetDeliveries, 1) {
		return
	}
	c.setInheriting(s.Store, true)
	p := proxy{&Subscription{channel: c, zone: remote, closed: true}}
	p.consumer = p
	go p.collect(s, from)
}

func (c *Channel) setInheriting(s Store, on bool) {
	if i := c.indexOf(s); i >= 0 {
		c.stores = slices.Clone(c.stores) // others read the list without the lock
		c.stores[i].inheriting = on
	}
}

// collect puts the claimed messages of a store in flight, and lets the channel read the others.
func (p proxy) collect(s store, from Inherited) {
	c := p.channel
	// After an error the rest is delivered again. The channel reports a journal that it cannot read.
	_ = from.EachTried(func(batch []message.Message, lend Lend) error {
		asked := make([]Delivery, len(batch))
		for i := range batch {
			asked[i] = deliveryOf(&batch[i])
		}
		claims := p.ask(asked)
		isClaimed := func(m *message.Message) bool { return claims[deliveryOf(m)] != nil }
		return c.whileFrozen(func() error {
			lend(isClaimed, func(lent []message.Message) { p.adopt(s, lent, claims) })
			return nil
		})
	})
	c.mu.Lock()
	c.setInheriting(s.Store, false)
	c.unlockAndDispatch()
	time.AfterFunc(claimPause, p.follow)
}

// weights decide between claims to one attempt, which is made again after it was returned, or if a journal has missed it.
var weights = map[Outcome]int{Returned: 1, Requeued: 2, Finished: 3, Touched: 4}

func (p proxy) ask(deliveries []Delivery) map[Delivery]*Claim {
	c, claims := p.channel, map[Delivery]*Claim{}
	for _, claim := range c.options.Claims(c.topic, c.name, deliveries) {
		if other := claims[claim.Delivery]; weights[claim.Outcome] > 0 && (other == nil || weights[claim.Outcome] > weights[other.Outcome]) {
			claims[claim.Delivery] = &claim
		}
	}
	return claims
}

func (p proxy) adopt(s store, lent []message.Message, claims map[Delivery]*Claim) {
	c := p.channel
	c.mu.Lock()
	_, now := c.clock()
	var back []message.Message
	for _, m := range lent {
		if c.exiting || c.indexOf(s.Store) < 0 {
			s.Answer([]Answer{{ID: m.ID, Outcome: Returned, Due: m.Due, Attempts: m.Attempts}})
			continue
		}
		m.Origin = s.origin
		id := m.ID
		for !c.inFlight.add(id, &m, p.Subscription, now, now) { // its consumer may be one of this node
			id = (id + 1) | farFuture
		}
		if c.lanes != nil {
			l, _ := c.lanes.laneOf(m.Body)
			c.lanes.place(l, &m)
		}
		back = p.apply(id, claims, back)
	}
	if p.deadlines.count > 0 && !slices.Contains(c.departed, p.Subscription) {
		c.departed = append(c.departed, p.Subscription)
	}
	c.unlockWith(back)
}

// follow asks about the messages that are still in flight, as long as there are some.
func (p proxy) follow() {
	c := p.channel
	var ids []message.ID
	var asked []Delivery
	c.mu.Lock()
	for slot := p.deadlines.first; slot != 0 && !c.exiting; slot = c.inFlight.slots[slot].after {
		f := &c.inFlight.slots[slot]
		ids, asked = append(ids, f.id), append(asked, deliveryOf(&f.message))
	}
	c.mu.Unlock()
	if len(ids) == 0 {
		return
	}
	claims := p.ask(asked)
	var back []message.Message
	c.mu.Lock()
	for _, id := range ids {
		back = p.apply(id, claims, back)
	}
	c.unlockWith(back)
	time.AfterFunc(claimPause, p.follow)
}

// apply does to a message in flight what its consumer has done, and is like endFlight if that ends it. c.mu is held.
func (p proxy) apply(id message.ID, claims map[Delivery]*Claim, back []message.Message) []message.Message {
	c := p.channel
	f, slot, err := p.delivery(id)
	if err != nil || c.exiting {
		return back
	}
	switch claim := claims[deliveryOf(&f.message)]; {
	case claim == nil:
	case claim.Outcome == Touched:
		_, now := c.clock()
		deadline := now + int64(max(claim.Left, 0)+claimGrace)
		if deadline > f.deadline+int64(claimPause) { // otherwise each question would cost a write
			p.extend(slot, deadline)
			c.arm(now, deadline)
		}
	case claim.Outcome == Requeued:
		return c.endFlight(slot, Requeued, max(c.retryDelay(&f.message, claim.Delay)-claim.Ago, 0), back)
	default:
		return c.endFlight(slot, claim.Outcome, 0, back)
	}
	return back
}
