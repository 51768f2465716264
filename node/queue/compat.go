package queue

import (
	"cmp"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/dispatch"
)

// MayRefuse reports whether the policy has a setting by which a healthy node refuses some publishes.
//
// Deprecated: Use Obstacle.
func (t *Topic) MayRefuse() bool {
	p := t.Policy()
	return p != nil && ((p.MaxDepth > 0 && !p.DropOldest) || p.MaxDefer > 0 || p.Budget.Bytes > 0 || p.RequireFields || restoring(p))
}

// Check returns an error if Put would refuse a batch now, before it writes. It stores nothing, and
// counts no refusal. What is wrong with the messages comes first, because another node would refuse
// that too.
//
// Deprecated: Put makes the same checks.
func (t *Topic) Check(batch []message.Message) error {
	r := t.route.Load()
	if err := cmp.Or(requireFields(r.policy, batch, true), t.checkDelays(r.policy, batch)); err != nil {
		return err
	}
	return t.admit(r, r.sink, batch, &request{from: client})
}

// SetIncomplete makes the topic act as if it had failed to create a channel, with the error why. Nil
// ends that.
//
// Deprecated: the program does not use it.
func (t *Topic) SetIncomplete(why error) { t.setMissing("", why) }

// ForgetRaised does nothing.
//
// Deprecated: a channel no longer copies its messages in flight.
func (c *Channel) ForgetRaised([]message.Message) {}

// Share was a node's equal part of max-rate and max-in-flight.
//
// Deprecated: nodes lease the limits by demand.
type Share struct{ Others, Before int }

// Reshare does nothing.
//
// Deprecated: nodes lease the limits by demand.
func (b *Broker) Reshare() {}

// Reshare does nothing.
//
// Deprecated: nodes lease the limits by demand.
func (t *Topic) Reshare() {}

// Suspect returns the first of Suspects, if there is one.
//
// Deprecated: use Suspects.
func (s *Subscription) Suspect() (message.ID, bool) {
	if all := s.Suspects(); len(all) > 0 {
		return all[0], true
	}
	return 0, false
}

// WantsRelayed reports whether the channel would ask a relay for messages now.
//
// Deprecated: Use Load.
func (c *Channel) WantsRelayed() bool { return c.Load().Room > 0 }

// Outranks reports whether another node, whose Channel.Need is need, gets turns beside long jobs
// that have waited for the given time.
//
// Deprecated: use Lead.Outranks, which also suits short jobs.
func Outranks(need, waited time.Duration) bool { return dispatch.MaxLead.Outranks(need, waited) }

// RaiseTimeout is like SetTimeout, but never lowers the timeout.
//
// Deprecated: Use SetTimeout.
func (s *Subscription) RaiseTimeout(d time.Duration) {
	s.channel.mu.Lock()
	defer s.channel.mu.Unlock()
	s.setTimeout(max(s.timeout, int64(d)))
}

// Twins is the former name of Siblings.
//
// Deprecated: Use Siblings.
type Twins = Siblings

// TwinsOf is the former name of SiblingsOf.
//
// Deprecated: Use SiblingsOf.
func TwinsOf(c *Channel) Siblings { return SiblingsOf(c) }

// PutTick is like PutTicks for one tick.
//
// Deprecated: use PutTicks.
func (t *Topic) PutTick(body string, wrap func(Stream) Stream) error {
	return t.PutTicks([]string{body}, wrap)
}
