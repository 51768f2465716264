package model

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// channelPolicy is what a policy for TOPIC:CHANNEL adds. The zero value is nothing.
type channelPolicy struct {
	filter                   string // /key=A,B or /key!=A,B
	keyInFlight, maxInFlight int
	keyWeights               string        // A:10,B:3
	maxRate, keyRate         float64       // in a second
	firstDelay, longestDelay time.Duration // of retry-delay
}

// SetChannelPolicy says that a call begins which replaces the policy of a channel. It returns the function to call with the outcome.
func (m *Model) SetChannelPolicy(node int, topic, channel string, s Settings) func(Outcome) {
	p := channelPolicy{filter: s["filter"], keyWeights: s["key-weight"]}
	p.keyInFlight, _ = strconv.Atoi(s["key-in-flight"])
	p.maxInFlight, _ = strconv.Atoi(s["max-in-flight"])
	p.maxRate, _ = strconv.ParseFloat(strings.TrimSuffix(s["max-rate"], "/s"), 64)
	p.keyRate, _ = strconv.ParseFloat(strings.TrimSuffix(s["key-rate"], "/s"), 64)
	first, longest, _ := strings.Cut(s["retry-delay"], "..")
	p.firstDelay, _ = time.ParseDuration(first)
	p.longestDelay, _ = time.ParseDuration(longest)
	t := m.topic(topic)
	c, end := m.begin(node)
	t.channel(channel).policy.add(m, node, c, p)
	m.noteTopicChange(t)
	return end
}

// channelPolicyFor returns the policy of a channel if all nodes have had it since a message was published.
func (m *Model) channelPolicyFor(c *channel, msg *message) (channelPolicy, bool) {
	all := c.policy.possible(m)
	return all[0], len(all) == 1 && c.policy.age(m) >= m.now()-msg.began+Settle
}

// retryDelay returns the least time that a message waits after an attempt. It doubles, and jitter may take a sixth off the longest.
func (p channelPolicy) retryDelay(attempt int) time.Duration {
	return min(p.firstDelay<<min(max(attempt-1, 0), 20), max(p.longestDelay*5/6, p.firstDelay))
}

// leavesOut reports whether the filter drops a message. A body without the field passes.
func (p channelPolicy) leavesOut(msg *message) bool {
	name, values, filters := strings.Cut(p.filter, "=")
	return filters && msg.fields.Key != "" && slices.Contains(strings.Split(values, ","), msg.fields.Key) == strings.HasSuffix(name, "!")
}

// keyInFlight returns how many messages of a message's key a channel may have in flight, at most.
func (m *Model) keyInFlight(c *channel, msg *message) int {
	if p, sure := m.channelPolicyFor(c, msg); sure && p.keyInFlight > 0 {
		return p.keyInFlight
	}
	most := msg.era.keyInFlight
	for _, v := range c.policy {
		most = max(most, v.value.keyInFlight)
	}
	return most
}

// checkChannelPolicy checks a delivery that checkKey has recorded.
func (m *Model) checkChannelPolicy(c Consumer, msg *message) {
	p, sure := m.channelPolicyFor(msg.topic.channel(c.Channel), msg)
	if !sure {
		return
	}
	m.checkLimits(c, msg, p)
	m.checkKeyTurns(c, msg, p)
	if p.filter == "" || !m.isStable() || !m.faultFreeFor(2*m.timeout) {
		return
	}
	invariants.Sometimes("check: filter")
	if p.leavesOut(msg) {
		m.Broken("filter", "%s/%s delivered %s, which filter=%s leaves out", c.Topic, c.Channel, msg, p.filter)
	}
}

// delaysRetries reports whether a channel has ever had a retry-delay. The model does not know its length.
func (c *channel) delaysRetries() bool {
	return slices.ContainsFunc(c.policy, func(v version[channelPolicy]) bool { return v.value.firstDelay > 0 })
}
