package model

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// transit is the longest time that a message or an answer takes between a queue and a consumer when there is no fault.
const transit = time.Second

// Consumer is a connection to a node that is subscribed to a channel.
type Consumer struct {
	Node           int
	Topic, Channel string
}

// Connect says that a consumer is about to subscribe, which is also a Subscribe. It returns the function to call when the connection has ended.
func (m *Model) Connect(c Consumer) (ended func()) {
	m.advance()
	t := m.topic(c.Topic)
	ch := t.channel(c.Channel)
	m.noteUse(t, c.Channel)
	ch.consumers = append(ch.consumers, c.Node)
	return func() {
		m.advance()
		i := slices.Index(ch.consumers, c.Node)
		ch.consumers, ch.lastConsumerLeft = slices.Delete(ch.consumers, i, i+1), m.now()
		ch.consumerLeft[c.Node] = m.now()
		m.noteSuspects(c)
		m.noteUse(t, c.Channel)
		for _, msg := range t.messages {
			if d := msg.debts[c.Channel]; d != nil && !m.unsent(msg, c.Channel) && (d.state != finished || m.now()-d.since < transit) {
				d.exact = false // it, or its answer, may have been on the way
				d.refund.mayBeLost = d.refund.mayBeLost || m.within(transit, d.refund.at)
			}
		}
	}
}

// mayHaveBeenSent reports whether a channel has had a consumer since a message was published, so that there may have been deliveries that nobody saw.
func (msg *message) mayHaveBeenSent(channel string) bool {
	for name, c := range msg.topic.channels {
		if (name == channel || channel == anyChannel) && (len(c.consumers) > 0 || c.lastConsumerLeft >= msg.began) {
			return true
		}
	}
	return false
}

// Delivered checks a delivery.
func (m *Model) Delivered(c Consumer, body string, attempts int) {
	m.passTime()
	t, msg := m.topic(c.Topic), m.messages[body]
	if msg == nil || (msg.topic != t && !slices.Contains(t.movedIn, msg)) {
		m.Broken("invented", "%s/%s delivered %.20q, which nobody published there", c.Topic, c.Channel, body)
		return
	}
	m.checkPauses(c, msg)
	m.sharing.noteDelivery(t.channel(c.Channel), c.Node, m.now())
	if msg.topic != t {
		return
	}
	msg.stored = msg.stored || msg.survives > Stop
	mayReachNewChannel := msg.mayBeInTopicQueue || msg.mayHaveLeftTopic || msg.mayBeLost || msg.mayArriveLate()
	if msg.debts[c.Channel] == nil && !mayReachNewChannel && !m.mayBeBackdatedFor(msg, c.Channel) {
		m.Broken("invented", "%s/%s delivered %s, which is older than the channel", c.Topic, c.Channel, msg)
	}
	d := msg.debt(c.Channel)
	if msg.evicted(d.delivery) && m.mayRequeue(msg, d.delivery) && (d.delivery.held || m.now()-d.since < transit) {
		d.exact = false
	}
	m.countChecks(c, msg, d)
	if promise, why := m.objection(c, msg, d, attempts); promise != "" {
		m.Broken(promise, "%s/%s delivered %s on node %d, attempt %d, although %s", c.Topic, c.Channel, msg, c.Node, attempts, why)
	}
	m.checkHeld(c, msg, d)
	m.checkTwins(c, msg)
	m.checkCopies(c, msg, d, attempts)
	m.noteSuspectInGroup(c, msg, d)
	m.checkFlight(c, msg, d, attempts)
	m.checkKey(c, msg, d, attempts)
	m.checkChannelPolicy(c, msg)
	d.attempts, d.deliveries = max(d.attempts, attempts), d.deliveries+1
	if d.state != finished {
		d.state, d.since, d.notBefore = inFlight, m.now(), m.now()+m.timeout-transit
	}
}

// countChecks counts how sharply objection can judge a delivery.
func (m *Model) countChecks(c Consumer, msg *message, d *debt) {
	m.shares.Deliveries++
	if d.exact || msg.sends[c.Channel] == 1 {
		m.shares.Counted++
	}
	if d.exact {
		m.shares.Timed++
	}
	if d.exact && d.deliveries > 0 {
		invariants.Sometimes("check: the time and attempts of a redelivery")
	}
	if msg.delay > 0 && !msg.mayBeLost && !msg.mayHaveLeftTopic {
		invariants.Sometimes("check: a deferred message waits")
	}
}

// objection returns the promise that a delivery breaks, if any, and how.
func (m *Model) objection(c Consumer, msg *message, d *debt, attempts int) (promise, why string) {
	p, onePolicy := m.onlyPolicy(msg.topic)
	hasLongExpired := p.ttl > 0 && msg.acknowledged && m.now() > msg.ended+p.ttl+m.timeout+2*m.skew
	switch {
	case m.hasReports && (attempts < 1 || attempts > msg.sends[c.Channel]):
		return "attempts", fmt.Sprintf("it was sent %d times", msg.sends[c.Channel])
	case msg.mayHaveLeftTopic:
	case m.surelyDeleted(msg.deleted) || m.surelyDeleted(d.deleted):
		return "deleted", "it was deleted"
	case d.forbidden != "":
		return "again", d.forbidden
	case d.confirmed > 0 && attempts >= d.attempts && !msg.mayBeElsewhere && !msg.mayBeLost: // an earlier attempt may have been on the way
		return "again", "its node has confirmed the FIN"
	case m.surelyDeferred(msg):
		return "early", "it is deferred"
	case onePolicy && m.isStable() && hasLongExpired && !msg.mayBeElsewhere:
		return "limit", "it is older than message-ttl"
	case onePolicy && d.exact && p.maxAttempts > 0 && attempts > p.maxAttempts:
		return "limit", "it has used up max-attempts"
	}
	switch {
	case !d.exact:
	case d.state == finished:
		return "again", "it was finished"
	case m.now() < d.notBefore:
		return "early", "it is in flight, or requeued with a delay"
	case attempts != d.attempts+1:
		return "attempts", "that is not the next one"
	default:
		if first := m.ahead(c, msg, d); first != nil {
			return "order", first.String() + " has waited longer"
		}
	}
	return "", ""
}

// ahead returns a message that had to come before this one: a channel on one node is first in, first out, and what comes back goes to the
// end. Only a sole consumer on that node can tell.
func (m *Model) ahead(c Consumer, msg *message, d *debt) *message {
	if msg.mayBeElsewhere || msg.began < m.lastDisruption || !slices.Equal(msg.topic.channel(c.Channel).consumers, []int{msg.node}) {
		return nil
	}
	if d.deliveries > 0 {
		invariants.Sometimes("check: what comes back goes to the end")
	}
	joined := d.since
	if d.deliveries > 0 || !msg.durable { // a journal keeps the place of a deferred publish
		joined = max(joined, d.notBefore)
	}
	for _, other := range msg.topic.messages {
		o := other.debts[c.Channel]
		awaitsFirstAttempt := o != nil && o.exact && o.state == waiting && o.attempts == 0 && !o.postponed
		isEarlier := other.acknowledged && other.began > m.lastDisruption && other.ended < joined
		if awaitsFirstAttempt && isEarlier && other.node == msg.node && other.keepsPlaceIn(c.Channel) {
			return other
		}
	}
	return nil
}

// debtOfAnswer returns the debt that a consumer answers, or nil if the message comes from another topic.
func (m *Model) debtOfAnswer(c Consumer, body string) *debt {
	m.passTime()
	if msg := m.messages[body]; msg != nil && msg.topic == m.topic(c.Topic) {
		d := msg.debt(c.Channel)
		d.exact = d.exact && m.now() < d.notBefore // or the answer may be too late
		return d
	}
	return nil
}

// Finished says that a consumer has handled a message and sends FIN. The debt is paid even if the FIN is lost.
func (m *Model) Finished(c Consumer, body string) {
	msg := m.messages[body]
	if d := m.debtOfAnswer(c, body); d != nil {
		m.answered(msg, d, true)
		d.delivery.finisher, d.delivery.ended = c, m.now()
		msg.paid = msg.paid || d.isOwed() || msg.owes(anyChannel)
		m.finish(d)
		d.paid = true
		if first := msg.debts[anyChannel]; first != nil && (msg.isTakenBy(c.Channel) || m.leavesWhenHeard(msg, c.Channel)) {
			first.paid = true
			delete(msg.trimmable, anyChannel)
		}
	} else if msg != nil {
		msg.copyFINs++
		msg.paid = true
	}
}

func (m *Model) finish(d *debt) {
	if d.state, d.since = finished, m.now(); d.exact {
		m.recentlyFinished = append(m.recentlyFinished, d)
	}
}

// Confirmed says that a node has not refused a FIN, and has answered a later command of the consumer. If that node has the message, only a
// fault of its own can bring it back.
func (m *Model) Confirmed(c Consumer, body string) {
	if d := m.debtOfAnswer(c, body); d != nil && c.Node == m.messages[body].node && !m.mayBeImpaired(c.Node) {
		d.confirmed = m.now()
	}
}

// doubtFinishes records that the latest FINs of a node may never reach its disk.
func (m *Model) doubtFinishes(node int) {
	for _, msg := range m.messages {
		for _, d := range msg.debts {
			if msg.node == node && m.now()-d.confirmed < Settle {
				d.confirmed = 0
			}
		}
	}
}

// Requeued says that a consumer sends REQ.
func (m *Model) Requeued(c Consumer, body string, delay time.Duration) {
	d := m.debtOfAnswer(c, body)
	if d != nil {
		m.answered(m.messages[body], d, false)
	}
	if d != nil && d.state != finished {
		if p, sure := m.channelPolicyFor(m.topic(c.Topic).channel(c.Channel), m.messages[body]); sure {
			delay = max(delay, p.retryDelay(d.attempts))
		}
		d.state, d.since, d.notBefore = waiting, m.now(), m.now()+m.leastDelay(c, delay)
	}
}

// leastDelay returns what max-defer surely leaves of a delay.
func (m *Model) leastDelay(c Consumer, delay time.Duration) time.Duration {
	for _, p := range m.policies(m.topic(c.Topic)) {
		if p.maxDefer > 0 {
			delay = min(delay, p.maxDefer)
		}
	}
	return delay
}

// Rejected says that a consumer rejects a message. Its debt stays until a node reports that it has given it up.
func (m *Model) Rejected(c Consumer, body string) {
	if d := m.debtOfAnswer(c, body); d != nil {
		m.answered(m.messages[body], d, false)
		d.state, d.since, d.rejected = finished, m.now(), true
	}
}

// Postponed says that a consumer postpones a message. That is like Returned, with a delay.
func (m *Model) Postponed(c Consumer, body string, delay time.Duration) {
	m.refundAttempt(c, body)
	if msg := m.messages[body]; msg != nil && msg.topic == m.topic(c.Topic) {
		d := msg.debt(c.Channel)
		d.notBefore, d.postponed = m.now()+m.leastDelay(c, delay), true
	}
}

// Returned says that a consumer gives a message back unhandled. That uses up no attempt, and no retry-delay follows.
func (m *Model) Returned(c Consumer, body string) {
	if d := m.refundAttempt(c, body); d != nil {
		d.delivery.returned = true
	}
}

// refundAttempt records an answer that uses up no attempt. It returns the debt that is answered, or nil.
func (m *Model) refundAttempt(c Consumer, body string) *debt {
	d := m.debtOfAnswer(c, body)
	if d != nil {
		m.answered(m.messages[body], d, false)
	}
	if d != nil && d.state == inFlight {
		if d.exact {
			d.refund = refund{send: m.messages[body].sends[c.Channel], at: m.now(), timesOut: d.notBefore}
		}
		d.state, d.since, d.notBefore, d.attempts = waiting, m.now(), m.now(), d.attempts-1
	}
	return d
}

// refund is the last answer that has given an exact debt its attempt back.
type refund struct {
	// send is the number of the send that it answers.
	send int

	// at is the time of the answer, and timesOut the earliest time at which that delivery would have timed out.
	at, timesOut time.Duration

	// mayBeLost is set if a connection has ended so soon that the node may not have read the answer.
	mayBeLost bool
}

// cameBackUntried reports whether the last delivery of a debt has surely cost no attempt so far.
func (m *Model) cameBackUntried(p policy, msg *message, channel string) bool {
	r := msg.debts[channel].refund
	mayHaveFailed := r.mayBeLost && (p.requeues || m.now() >= r.timesOut)
	return r.send == msg.sends[channel] && !mayHaveFailed && m.undisturbedSince(msg.topic, r.at) && m.hasKeptPolicy(msg)
}

// Touched says that a consumer sends TOUCH.
func (m *Model) Touched(c Consumer, body string) {
	if d := m.debtOfAnswer(c, body); d != nil {
		if d.exact && !m.messages[body].mayBeOn(c.Node) {
			invariants.Sometimes("check: a TOUCH counts through the relay")
		}
		if d.state != waiting { // a consumer that has lost a message may touch it after the next one has requeued it
			d.notBefore = m.now() + m.timeout - transit
		}
		if m.hasReports && c == d.delivery.holder && m.now()+transit < m.heldSince(m.messages[body], d.delivery)+m.timeout {
			d.delivery.touched = m.now()
		}
	}
}

// finalizeFinished bars the debts whose FIN has surely reached the disks. No later fault may bring them back.
func (m *Model) finalizeFinished() {
	for ; len(m.recentlyFinished) > 0 && m.now()-m.recentlyFinished[0].since >= Settle; m.recentlyFinished = m.recentlyFinished[1:] {
		if d := m.recentlyFinished[0]; d.exact && d.state == finished {
			invariants.Sometimes("check: a finished message never comes again")
			d.forbidden = "it was finished long ago"
		}
	}
}

func (msg *message) String() string { return Name(msg.body) }

// Name returns the first word of a body, or the Name of its Fields, by which reports name a message.
func Name(body string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(body, bodyPrefix), " ")
	name, _, _ = strings.Cut(name, `"`)
	return name[:min(len(name), 20)]
}
