package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Survey is a report about a topic in the whole mesh. Through every fault it is complete, or names a node that it lacks.
type Survey struct {
	m     *Model
	topic *topic
	began time.Duration
}

// Survey says that such a call begins.
func (m *Model) Survey(topic string) Survey {
	m.advance()
	return Survey{m, m.topic(topic), m.now()}
}

// expected returns the messages that have waited from some time before the call until now, on a node that is not named as missing.
func (s Survey) expected(age time.Duration, missing []int) (all []*message) {
	s.m.advance()
	if s.topic.policy.age(s.m) < Settle+s.m.now()-s.began { // they may be on their way to another store
		return nil
	}
	replicated := s.topic.mayChangeNodes()
	for _, msg := range s.topic.messages {
		named := slices.Contains(missing, msg.node) || (len(missing) > 0 && (msg.mayBeElsewhere || replicated))
		stillWaits := msg.isOwed() && len(msg.sends) == 0 && !msg.mayHaveLeftTopic && !msg.mayBeRemoved()
		if !named && msg.acknowledged && msg.ended+age < s.began && stillWaits {
			all = append(all, msg)
		}
	}
	return all
}

// Found checks the result of a search for all messages.
func (s Survey) Found(bodies []string, missing []int) {
	for _, msg := range s.expected(transit, missing) {
		invariants.Sometimes("check: a search is complete, or names what it lacks")
		if !slices.Contains(bodies, msg.body) {
			s.m.Broken("survey", "a search lacks %s, which node %d took, and names the nodes %v as missing", msg, msg.node, missing)
		}
	}
}

// Expiring checks how many messages the preview of a message-ttl says that it would drop.
func (s Survey) Expiring(ttl time.Duration, count int, missing []int) {
	least := len(s.expected(ttl+s.m.skew, missing))
	if least > 0 {
		invariants.Sometimes("check: a preview is complete, or names what it lacks")
	}
	if count < least {
		s.m.Broken("survey", "a preview counts %d messages of at least %d, and names the nodes %v as missing", count, least, missing)
	}
}

// Producers checks the nodes that a lookup lists. It cannot name what it lacks, so it is judged only in a stable mesh.
func (s Survey) Producers(listed []int) {
	for _, msg := range s.expected(transit, nil) {
		if !s.m.isStable() || msg.mayBeElsewhere || s.topic.mayChangeNodes() {
			continue
		}
		invariants.Sometimes("check: a lookup leads to every message")
		if !slices.Contains(listed, msg.node) {
			s.m.Broken("names", "a lookup does not list node %d, which has %s", msg.node, msg)
		}
	}
}
