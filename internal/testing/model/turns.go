package model

import (
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// No key is delivered faster than key-rate, and keys that have a backlog get turns in proportion to key-weight. The second can be seen only
// by a single consumer that takes one message at a time, because only then key-in-flight holds no key back.

const (
	// unhurried is the time between two deliveries in which a node can read the next bodies of a key.
	unhurried = 50 * time.Millisecond
	// roundsAhead is by how many rounds one key may lead another, as a stretch begins and ends in the middle of a round.
	roundsAhead = 2
	// shareIfStrict is the part of its weight that a key must get if key-in-flight is 1, and its topic is replicated or its
	// worker on another node. docs/appendix/known-issues.md lists that it gets less than all.
	shareIfStrict = 0.75
)

// keyUsage is what the keys of a channel have got.
type keyUsage struct {
	// ratedUntil holds for each key when its deliveries so far would have ended at key-rate.
	ratedUntil map[string]time.Duration

	// From since to last, one consumer has taken one message after another. turns counts those by key.
	since, last time.Duration
	turns       map[string]int
}

// weightOf returns the turns of a key in each round.
func (p channelPolicy) weightOf(key string) int {
	for item := range strings.SplitSeq(p.keyWeights, ",") {
		if value, turns, _ := strings.Cut(item, ":"); value == key && key != "" {
			n, _ := strconv.Atoi(turns)
			return n
		}
	}
	return 1
}

// checkKeyTurns checks a delivery that checkKey has recorded, under a policy that all nodes have.
func (m *Model) checkKeyTurns(c Consumer, msg *message, p channelPolicy) {
	u := &msg.topic.channel(c.Channel).keyUsage
	if !msg.hasKeyIn(c.Channel) || !m.isStable() || !m.faultFreeFor(2*m.timeout) || m.within(Settle, m.lastLag) {
		*u = keyUsage{}
		return
	}
	if p.keyRate > 0 {
		m.checkKeyRate(c, u, msg.key, p.keyRate)
	} else if p.keyWeights != "" && p.filter == "" && !m.smallMemory { // weights count only as far as a channel can look ahead
		m.checkWeights(c, msg, p)
	}
}

// checkKeyRate allows for one delivery at once, and for deliveries that arrive together.
func (m *Model) checkKeyRate(c Consumer, u *keyUsage, key string, rate float64) {
	invariants.Sometimes("check: key-rate")
	if u.ratedUntil == nil {
		u.ratedUntil = map[string]time.Duration{}
	}
	each := time.Duration(float64(time.Second) / rate)
	u.ratedUntil[key] = max(u.ratedUntil[key], m.now()) + each
	if u.ratedUntil[key] > m.now()+each+transit {
		m.Broken("limit", "%s/%s delivers the key %q faster than key-rate", c.Topic, c.Channel, key)
	}
}

// checkWeights checks that a key has not had more rounds than another one that has waited all the time.
func (m *Model) checkWeights(c Consumer, msg *message, p channelPolicy) {
	t := msg.topic
	ch := t.channel(c.Channel)
	u := &ch.keyUsage
	oneByOne := len(ch.consumers) == 1 && ch.usage.ready == 1 && msg.debts[c.Channel].delivery.attempt == 1 && msg.delay == 0
	changed := max(m.lastDisruption, m.lastOperatorCall, t.lastChange, ch.used, ch.lastConsumerLeft)
	if u.turns == nil || !oneByOne || m.now() < u.last+unhurried || u.since < changed+transit || len(m.operatorCalls) > 0 {
		u.since, u.last, u.turns = m.now(), m.now(), map[string]int{}
		return
	}
	u.last = m.now()
	u.turns[msg.key]++
	rounds := func(key string) float64 { return float64(u.turns[key]) / float64(p.weightOf(key)) }
	for key, lane := range msg.era.lanes {
		if key == msg.key || !m.waitsForItsTurn(lane, c.Channel, u.since-transit) {
			continue
		}
		invariants.Sometimes("check: key-weight")
		served := rounds(key)
		finishTravels := msg.replicas > 1 || (m.hasReports && msg.debts[c.Channel].sender != c.Node)
		if p.weightOf(key) > 1 && finishTravels && m.keyInFlight(ch, msg) == 1 {
			served /= shareIfStrict
		}
		if rounds(msg.key) > served+roundsAhead {
			m.Broken("weight", "%s/%s has given the key %q %d turns and %q only %d, with key-weight=%s",
				c.Topic, c.Channel, msg.key, u.turns[msg.key], key, u.turns[key], p.keyWeights)
			return
		}
	}
}

// waitsForItsTurn reports whether a key has had a message to send since a time, and none that may block it.
func (m *Model) waitsForItsTurn(lane []*message, channel string, since time.Duration) (waits bool) {
	for _, msg := range lane {
		switch d := msg.debts[channel]; {
		case d == nil:
		case msg.delay > 0 || d.deliveries > 1 || (d.state != finished && !m.unsent(msg, channel)):
			return false
		case d.isOwed() && d.exact && msg.acknowledged && msg.ended < since && m.unsent(msg, channel):
			waits = true
		}
	}
	return waits
}
