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

	// survives is the worst blow that its messages outlive.
	survives Blow

	// survivesByDefault is set if survives is PowerCut only because no setting names the durability. needsJournal
	// is set if another setting rules memory out.
	survivesByDefault, needsJournal bool

	// retains is set if finished messages stay, by age or by size. retain is the least time for which they do.
	retains bool
	retain  time.Duration

	// retainsBySize stands for retain-bytes.
	retainsBySize bool

	// requeues stands for requeue-on-disconnect.
	requeues bool

	// The other fields stand for the settings of like names.
	replicas, maxAttempts, maxDepth                                               int
	deadLetter                                                                    string
	ttl, maxDefer, channelIdle                                                    time.Duration
	dropOldest, noRelay, requiresFields, idleDelete, newChannelFromPast, noCreate bool
}

// effective returns the policy that results from several, of which the later ones win.
func effective(layers ...Settings) policy {
	s := Settings{}
	for _, layer := range layers {
		maps.Copy(s, layer)
	}
	number := func(name string) int { n, _ := strconv.Atoi(s[name]); return n }
	duration := func(name string) time.Duration { d, _ := time.ParseDuration(s[name]); return d }
	p := policy{
		terms: terms{key: s["key"], keyInFlight: max(1, number("key-in-flight"))}, replicas: max(1, number("replicas")),
		maxAttempts: number("max-attempts"), deadLetter: s["dead-letter-topic"],
		maxDepth: number("max-depth"), dropOldest: s["when-full"] == "drop-oldest",
		ttl: duration("message-ttl"), maxDefer: duration("max-defer"), retain: duration("retain"), idleDelete: duration("idle-delete") > 0,
		newChannelFromPast: s["new-channel-from"] != "" && s["new-channel-from"] != "end", noCreate: s["auto-create"] == "false",
		noRelay: s["relay"] == "false", requiresFields: s["require-fields"] == "true", requeues: s["requeue-on-disconnect"] == "true",
		channelIdle: duration("channel-idle-delete"),
	}
	if _, isNamed := s["dead-letter-topic"]; !isNamed {
		p.deadLetter = DefaultLetters
	} else if p.deadLetter == "off" {
		p.deadLetter = ""
	}
	p.replaces, p.unique = s["replace"] != "", s["unique"] != ""
	if s["dedupe"] != "" {
		p.maxIDs = number("dedupe-max-ids")
		p.window = cmp.Or(duration("dedupe-window"), 5*time.Minute)
		p.retain = max(p.retain, p.window)
	}
	p.retainsBySize = s["retain-bytes"] != "" && s["retain-bytes"] != "0"
	p.retains = p.retain > 0 || p.retainsBySize
	p.needsJournal = p.retains || p.homed() || s["home"] != "" || s["schedule"] != ""
	switch {
	case p.replicas > 1:
		p.survives = Wipe
	case s["durability"] == "":
		p.survives, p.survivesByDefault = PowerCut, true
	case s["durability"] == "fsync":
		p.survives = PowerCut
	case s["durability"] == "disk" || p.retains || p.homed():
		p.survives = Kill
	}
	if p.retainsBySize {
		p.retain = 0
	}
	return p
}

// DefaultLetters is the dead-letter topic where no policy names one. Nobody can consume it.
const DefaultLetters = "nsqmesh_dead"

// keepsLetters reports whether what a channel gives up becomes a dead letter.
func (p policy) keepsLetters(channel string) bool {
	return p.deadLetter != "" && (p.deadLetter != DefaultLetters || !ephemeral(channel))
}

// HasKeys reports whether a topic may be ordered by a key.
func (m *Model) HasKeys(topic string) bool {
	return m.anyPolicy(m.topic(topic), func(p policy) bool { return p.key != "" })
}

// SlowDiskMayLead reports whether the messages of a replicated topic may belong on the node that took them,
// which then keeps its journal on a slow disk.
func (m *Model) SlowDiskMayLead() bool {
	needsOwnJournal := func(p policy) bool {
		dropsForRoom := (p.dropOldest && p.maxDepth > 0) || p.retainsBySize
		return p.replicas > 1 && !p.homed() && (p.noRelay || dropsForRoom)
	}
	for _, t := range m.topics {
		if m.anyPolicy(t, needsOwnJournal) {
			return true
		}
	}
	return false
}

// EveryNode stands for all nodes that have no config file of their own.
const EveryNode = -1

// ConfigureDurability says that all config files name a durability for all topics. With "" they name none.
// It holds for the topics that no call has named yet.
func (m *Model) ConfigureDurability(durability string) {
	m.everyTopic = Settings{"durability": durability}
}

// Configure says that a node has a policy for a topic in its config file. Call it before the first message.
func (m *Model) Configure(node int, topic string, s Settings) {
	t := m.topic(topic)
	clear(t.parsed)
	m.noteDeadLetterTopic(s)
	if t.config[node] = s; node == EveryNode && t.eras == nil {
		m.setTerms(t, node, nil, nil)
	}
}

// SetPolicy says that a call begins which replaces or, with nil, deletes the policy of a topic. It returns the function to call with the
// outcome.
func (m *Model) SetPolicy(node int, topic string, s Settings) func(Outcome) {
	t := m.topic(topic)
	c, end := m.begin(node)
	next := effective(t.general, t.config[EveryNode], s)
	earlierHomeChange := t.lastHomeChange
	if m.mayMoveHome(t, s) {
		t.lastHomeChange = m.now()
	}
	ownHomeChange := t.lastHomeChange
	t.formerPolicies = append(t.formerPolicies, m.policies(t)...)
	t.policy.add(m, node, c, &s)
	m.noteDeadLetterTopic(s)
	m.setTerms(t, node, s, c)
	if effective(s).noRelay {
		for _, c := range t.channels {
			c.spreading = nil
		}
	}
	for _, msg := range t.messages { // it may be moved to another journal
		msg.markInexact()
		msg.raisedTo = min(msg.raisedTo, next.survives)
		msg.synced = msg.synced && msg.era != nil && next.homed() // a handover syncs the copy first
		if next.homed() {                                         // a home that is made less safe takes its messages along
			msg.survives, msg.replicas = min(msg.survives, next.survives), min(msg.replicas, next.replicas)
			msg.mayBeElsewhere = true
		}
		if next.replicas > 1 && msg.replicas < next.replicas && m.lastDisruption > 0 { // its node may lead another node's journal now
			msg.mayBeElsewhere = true
		}
	}
	return func(o Outcome) {
		end(o)
		if o == Refused && t.lastHomeChange == ownHomeChange {
			t.lastHomeChange = earlierHomeChange
		}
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

// mayMoveHome reports whether a topic's new policy changes its replicas, or names a node as its home. That may be the
// node that it named before, because a failover can have moved the home since.
func (m *Model) mayMoveHome(t *topic, s Settings) bool {
	replicas, namesNode := effective(t.config[EveryNode], s).replicas, s["home"] != "" && s["home"] != "auto"
	return namesNode || m.anyPolicy(t, func(p policy) bool { return p.replicas != replicas })
}

// allowForOldHome allows for a home that goes on with its old safety until a stable mesh has had the time for a handover.
func (m *Model) allowForOldHome(msg *message) {
	t := msg.topic
	if !m.anyPolicy(t, policy.homed) {
		return
	}
	if m.Settled() && t.policy.age(m) >= Recovery {
		t.formerPolicies = nil
	}
	for _, p := range t.formerPolicies {
		if p.homed() {
			msg.survives, msg.replicas = min(msg.survives, p.survives), min(msg.replicas, p.replicas)
		}
	}
}

// noteDeadLetterTopic adds it to Topics, because it may get a message at any time.
func (m *Model) noteDeadLetterTopic(s Settings) {
	if name := s["dead-letter-topic"]; name != "" && name != "off" {
		m.topic(name)
	}
}

func (t *topic) configOf(node int) Settings {
	if s, own := t.config[node]; own {
		return s
	}
	return t.config[EveryNode]
}

type policyKey struct {
	node int
	mesh *Settings
}

// policiesOn returns the policies that a node may have for a topic now.
func (m *Model) policiesOn(t *topic, node int) (all []policy) {
	for _, s := range t.policy.possible(m) {
		key := policyKey{node, s}
		if _, known := t.parsed[key]; !known {
			t.parsed[key] = effective(t.general, t.configOf(node), *cmp.Or(s, new(Settings)))
			t.allPolicies = append(t.allPolicies, t.parsed[key])
		}
		all = append(all, t.parsed[key])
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

// everHadPolicy reports whether something is true of a policy that the topic has had, on any node.
func (t *topic) everHadPolicy(is func(policy) bool) bool {
	return slices.ContainsFunc(t.allPolicies, is)
}

// mayChangeNodes reports whether a takeover or a handover may give its messages to another node.
func (t *topic) mayChangeNodes() bool {
	return t.everHadPolicy(func(p policy) bool { return p.replicas > 1 || p.homed() })
}

func (t *topic) everIdleDeleted() bool {
	return slices.ContainsFunc(t.policy, func(v version[*Settings]) bool { return effective(*v.value).idleDelete })
}

// applyPolicies lowers what is promised to what the policies that may be in force keep.
func (m *Model) applyPolicies(t *topic) {
	for _, p := range m.policies(t) {
		if p.idleDelete || t.hasMovedOut { // or the model would be too slow for many messages
			for _, msg := range t.messages {
				if msg.mayHaveLeftTopic {
					msg.survives = min(msg.survives, p.survives) // it may be stored again, under this policy
				}
				if p.idleDelete {
					msg.retained = 0
				}
			}
		}
		if p.idleDelete {
			for _, c := range t.channels {
				if clear(c.usedOn); !c.declared { // a declared channel comes back with its topic
					c.forgetNodes()
				}
			}
		}
	}
	if m.deleting(&t.name) {
		m.forgiveMovedIn(t, "")
	}
	for name, c := range t.channels {
		if m.deleting(&c.name) {
			m.forgiveMovedIn(t, name)
		}
	}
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
	waits := msg.mayBeInTopicQueue || msg.mayHaveLeftTopic
	for _, d := range msg.debts {
		waits = waits || (d.forbidden == "" && (!d.exact || d.state != waiting || m.now() >= d.notBefore))
	}
	switch {
	case !waits || !msg.mayBeOn(node):
		return 0
	case msg.mayBeDuplicated || msg.mayBeLost || msg.mayHaveLeftTopic:
		return 2
	}
	return 1
}

func (p policy) isDurable() bool { return p.survives > Stop }

func (p policy) mayBroadcast() bool { return p.survivesByDefault && !p.needsJournal }
