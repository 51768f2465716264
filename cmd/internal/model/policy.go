package model

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"
)

// Settings are those of a policy, as docs/policies.md spells them. Nil is no policy.
type Settings map[string]string

// policy is the effective policy of a topic on one node.
type policy struct {
	terms
	maxAttempts                  int
	deadLetter                   string
	maxDepth                     int
	dropOldest                   bool
	ttl, maxDefer, retain        time.Duration // retain is the least time for which finished messages stay
	idleDelete                   bool
	newChannelFromPast, noCreate bool
}

// effective returns the policy that results from a config file and the mesh, which wins.
func effective(config, mesh Settings) policy {
	s := Settings{}
	maps.Copy(s, config)
	maps.Copy(s, mesh)
	number := func(name string) int { n, _ := strconv.Atoi(s[name]); return n }
	duration := func(name string) time.Duration { d, _ := time.ParseDuration(s[name]); return d }
	p := policy{
		terms:       terms{key: s["key"], keyInFlight: max(1, number("key-in-flight")), replicas: max(1, number("replicas"))},
		maxAttempts: number("max-attempts"), deadLetter: s["dead-letter-topic"],
		maxDepth: number("max-depth"), dropOldest: s["when-full"] == "drop-oldest",
		ttl: duration("message-ttl"), maxDefer: duration("max-defer"), retain: duration("retain"), idleDelete: duration("idle-delete") > 0,
		newChannelFromPast: s["new-channel-from"] != "" && s["new-channel-from"] != "end", noCreate: s["auto-create"] == "false",
	}
	if s["dedupe"] != "" {
		p.window = cmp.Or(duration("dedupe-window"), 5*time.Minute)
		p.retain = max(p.retain, p.window)
	}
	bySize := s["retain-bytes"] != "" && s["retain-bytes"] != "0"
	switch {
	case p.replicas > 1:
		p.survives = Wipe
	case s["durability"] == "fsync":
		p.survives = PowerCut
	case s["durability"] == "disk" || p.retain > 0 || bySize || p.homed():
		p.survives = Kill
	}
	if bySize {
		p.retain = 0
	}
	return p
}

// EveryNode stands for all nodes that have no config file of their own.
const EveryNode = -1

// Configure says that a node has a policy for a topic in its config file. Call it before the first message.
func (m *Model) Configure(node int, topic string, s Settings) {
	t := m.topic(topic)
	if t.config[node] = s; node == EveryNode {
		t.setTerms(node, nil, nil)
	}
}

// SetPolicy says that a call begins which replaces or, with nil, deletes the policy of a topic. It returns the function to call with the
// outcome.
func (m *Model) SetPolicy(node int, topic string, s Settings) func(Outcome) {
	t := m.topic(topic)
	c, end := m.begin(node)
	t.policy = append(t.policy, version[Settings]{c, s})
	t.setTerms(node, s, c)
	t.blur()
	return func(o Outcome) {
		end(o)
		for _, msg := range t.messages {
			config := t.configOf(msg.node)
			if msg.survives == Wipe { // any node may lead its journal when the change arrives
				config = t.config[EveryNode]
			}
			if o != Refused {
				msg.retained = min(msg.retained, effective(config, s).retain)
			}
		}
	}
}

func (t *topic) configOf(node int) Settings {
	if s, own := t.config[node]; own {
		return s
	}
	return t.config[EveryNode]
}

// policiesOn returns the policies that a node may have for a topic now.
func (m *Model) policiesOn(t *topic, node int) (all []policy) {
	for _, s := range t.policy.possible(m) {
		all = append(all, effective(t.configOf(node), s))
	}
	return all
}

// policies returns the policies that any node may have for a topic now.
func (m *Model) policies(t *topic) []policy {
	all := m.policiesOn(t, EveryNode)
	for node := range t.config {
		if node != EveryNode {
			all = append(all, m.policiesOn(t, node)...)
		}
	}
	return all
}

func (m *Model) anyPolicy(t *topic, is func(policy) bool) bool {
	return slices.ContainsFunc(m.policies(t), is)
}

// onlyPolicy returns the policy of a topic if all nodes have had the same one for a while.
func (m *Model) onlyPolicy(t *topic) (policy, bool) {
	all := m.policies(t)
	return all[0], len(all) == 1 && t.policy.age(m) >= Settle
}

func (t *topic) everIdleDeleted() bool {
	return slices.ContainsFunc(t.policy, func(v version[Settings]) bool { return effective(nil, v.value).idleDelete })
}

// applyPolicies excuses what the policies that may be in force allow a node to remove.
func (m *Model) applyPolicies(t *topic) {
	for _, p := range m.policies(t) {
		if p.ttl > 0 || p.maxAttempts > 0 || p.idleDelete || t.moved { // or the model would be too slow for many messages
			for _, msg := range t.messages {
				m.applyPolicy(msg, p)
			}
		}
		if p.maxDepth > 0 && p.dropOldest && m.mayGrow(t) {
			m.mayDrop(t, p.maxDepth)
		}
		if p.idleDelete {
			for _, c := range t.channels {
				clear(c.on)
			}
		}
	}
	if m.deleting(&t.name) {
		t.excuseLetters()
	}
	for _, c := range t.channels {
		if m.deleting(&c.name) {
			t.excuseLetters()
		}
	}
}

func (m *Model) applyPolicy(msg *message, p policy) {
	if p.ttl > 0 && m.now()-msg.began >= p.ttl {
		msg.excuseAll()
	}
	if p.maxAttempts > 0 {
		m.mayGiveUp(msg, p)
	}
	if msg.movable {
		msg.survives = min(msg.survives, p.survives) // it may be stored again, under this policy
	}
	if p.idleDelete {
		msg.retained = 0
	}
}

// mayGiveUp handles the debts that may have used up their attempts. A dead letter is as safe as its message was.
func (m *Model) mayGiveUp(msg *message, p policy) {
	for channel, d := range msg.debts {
		if d.state == finished && d.exact || d.attempts < p.maxAttempts && (d.exact || !msg.offered(channel)) {
			continue
		}
		if p.deadLetter == "" {
			d.must, d.exact = false, false
		} else {
			m.topic(p.deadLetter).mayGet(msg, d)
		}
	}
}

// mayGrow reports whether messages may enter a topic's queues now, or a limit may come into force.
func (m *Model) mayGrow(t *topic) bool {
	return !m.calm() || t.policy.age(m) < 2*Settle ||
		slices.ContainsFunc(t.messages, func(msg *message) bool { return !msg.answered || msg.movable || msg.loose })
}

// mayDrop excuses the messages that may be among the oldest when more than limit wait on a node.
func (m *Model) mayDrop(t *topic, limit int) {
	for node := range m.up {
		behind := m.mostWaiting(t, node) // of the next message that has kept its place, with itself
		over := behind > limit
		for _, msg := range t.messages {
			inLine := msg.keptItsPlace() && len(t.policy) == 1
			if msg.mayBeOn(node) && (behind > limit || over && !inLine) {
				if msg.excuseAll(); msg.loose { // one that no channel has got leaves the history, too
					msg.retained = 0
				}
			}
			if inLine {
				behind -= m.copiesWaiting(msg, node)
			}
		}
	}
}

// keptItsPlace reports whether a message is surely ahead of all that were published to its node later.
func (msg *message) keptItsPlace() bool {
	return !msg.offered(anyChannel) && !msg.roaming && !msg.loose && msg.delay == 0 && msg.acknowledged
}

// mostWaiting returns an upper bound for the messages that count towards max-depth on a node. Those are the ones that it took: a takeover
// does not make a node fuller.
func (m *Model) mostWaiting(t *topic, node int) (n int) {
	for _, msg := range t.messages {
		n += m.copiesWaiting(msg, node)
	}
	return n
}

func (m *Model) copiesWaiting(msg *message, node int) int {
	waits := msg.loose || msg.movable
	for _, d := range msg.debts {
		waits = waits || d.barred == "" && (!d.exact || d.state != waiting || m.now() >= d.notBefore)
	}
	switch {
	case !waits || !msg.mayBeOn(node):
		return 0
	case msg.doubled || msg.lost || msg.movable:
		return 2
	}
	return 1
}
