package model

import (
	"slices"
	"time"
)

// transit is the longest time that a message or an answer takes between a queue and a consumer when there is no fault.
const transit = time.Second

// Consumer is a connection to a node that is subscribed to a channel.
type Consumer struct {
	Node           int
	Topic, Channel string
}

// Connect says that a consumer is about to subscribe, which is also a Create. It returns the function to call when the connection has ended.
func (m *Model) Connect(c Consumer) (ended func()) {
	m.advance()
	t := m.topic(c.Topic)
	ch := t.channel(c.Channel)
	m.use(t, c.Channel)
	ch.consumers = append(ch.consumers, c.Node)
	t.offer(c.Channel)
	return func() {
		m.advance()
		i := slices.Index(ch.consumers, c.Node)
		ch.consumers = slices.Delete(ch.consumers, i, i+1)
		m.use(t, c.Channel)
		t.offer(c.Channel)
		for _, msg := range t.messages {
			if d := msg.debts[c.Channel]; d != nil {
				d.exact = false // it, or its answer, may have been on the way
			}
		}
	}
}

// offer records that a channel has a consumer.
func (t *topic) offer(channel string) {
	for _, msg := range t.messages {
		for _, name := range []string{channel, anyChannel} {
			if d := msg.debts[name]; d != nil {
				d.offered = true
			}
		}
	}
}

// Delivered checks a delivery.
func (m *Model) Delivered(c Consumer, body string, attempts int) {
	m.advance()
	t, msg := m.topic(c.Topic), m.messages[body]
	if msg == nil || msg.topic != t && !slices.Contains(t.letters, msg) {
		m.Broken("invented", "%s/%s delivered %.20q, which nobody published there", c.Topic, c.Channel, body)
		return
	}
	if m.surelyPaused(t, t.channel(c.Channel)) {
		m.Broken("paused", "%s/%s delivered %s although it is paused", c.Topic, c.Channel, msg)
	}
	if msg.topic != t {
		return
	}
	msg.stored = msg.stored || msg.survives > Stop
	if msg.debts[c.Channel] == nil && !msg.loose && !msg.movable && !msg.lost {
		m.Broken("invented", "%s/%s delivered %s, which is older than the channel", c.Topic, c.Channel, msg)
	}
	d := msg.debt(c.Channel)
	if promise, why := m.objection(c, msg, d, attempts); promise != "" {
		m.Broken(promise, "%s/%s delivered %s on node %d, attempt %d, although %s", c.Topic, c.Channel, msg, c.Node, attempts, why)
	}
	d.attempts, d.offered = max(d.attempts, attempts), true
	if d.state != finished {
		d.state, d.since, d.notBefore = inFlight, m.now(), m.now()+m.timeout-transit
	}
	t.offer(c.Channel)
}

// objection returns the promise that a delivery breaks, if any, and how.
func (m *Model) objection(c Consumer, msg *message, d *debt, attempts int) (promise, why string) {
	p, onePolicy := m.onlyPolicy(msg.topic)
	switch {
	case msg.movable:
	case m.surelyDeleted(msg.deleted) || m.surelyDeleted(d.deleted):
		return "deleted", "it was deleted"
	case d.barred != "":
		return "again", d.barred
	case m.now() < msg.began+msg.delay && !msg.lost:
		return "early", "it is deferred"
	case onePolicy && m.calm() && p.ttl > 0 && msg.acknowledged && !msg.roaming && m.now() > msg.ended+p.ttl+m.timeout:
		return "limit", "it is older than message-ttl"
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

func (m *Model) surelyDeleted(c *change) bool {
	return c != nil && m.everywhere(c) && m.steadyFor(Settle) && m.now()-c.at >= Settle
}

// ahead returns a message that had to come before this one: a channel on one node is first in, first out, and what comes back goes to the
// end. Only a sole consumer on that node can tell.
func (m *Model) ahead(c Consumer, msg *message, d *debt) *message {
	if !slices.Equal(msg.topic.channel(c.Channel).consumers, []int{msg.node}) {
		return nil
	}
	for _, other := range msg.topic.messages {
		o := other.debts[c.Channel]
		if o != nil && o.exact && o.state == waiting && o.attempts == 0 && other.node == msg.node && other.acknowledged && other.delay == 0 && other.ended < d.since {
			return other
		}
	}
	return nil
}

// held returns the debt that a consumer answers, or nil if the message comes from another topic.
func (m *Model) held(c Consumer, body string) *debt {
	m.advance()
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
	if d := m.held(c, body); d != nil {
		d.must, d.state, d.since = false, finished, m.now()
		msg.excuse(anyChannel)
	} else if msg != nil {
		msg.letters++
	}
}

// Requeued says that a consumer sends REQ.
func (m *Model) Requeued(c Consumer, body string, delay time.Duration) {
	if d := m.held(c, body); d != nil && d.state != finished {
		for _, p := range m.policies(m.topic(c.Topic)) {
			if p.maxDefer > 0 {
				delay = min(delay, p.maxDefer)
			}
		}
		d.state, d.since, d.notBefore = waiting, m.now(), m.now()+delay
	}
}

// Touched says that a consumer sends TOUCH.
func (m *Model) Touched(c Consumer, body string) {
	if d := m.held(c, body); d != nil {
		d.notBefore = m.now() + m.timeout - transit
	}
}

// seal bars the debts whose FIN has surely reached the disks. No later fault may bring them back.
func (msg *message) seal(now time.Duration) {
	for _, d := range msg.debts {
		if d.exact && d.state == finished && now-d.since >= Settle {
			d.barred = "it was finished long ago"
		}
	}
}

func (msg *message) String() string { return msg.body[:min(len(msg.body), NameLength)] }

// NameLength is the number of bytes at the start of a body by which reports name a message.
const NameLength = 5
