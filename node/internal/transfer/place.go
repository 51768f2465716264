package transfer

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A restart and a slow disk pass by themselves, so neither is worth a stranded or dropped message.
// Where a topic is bound to its node, a stop refuses its publishes, and a slow disk keeps storing them.

// isBound reports whether a topic's messages belong on the node that took them. On another they could
// stay unread, or push that node's messages out. It does not apply to topics with a fixed route.
func (s *Sender) isBound(topic string) bool {
	return !s.relays(topic) || s.hasForwarder(topic) || s.dropsForRoom(s.o.PolicyOf(topic))
}

// relays reports whether the relay is on for a topic at this node.
func (s *Sender) relays(topic string) bool { return s.o.Relays && !s.o.PolicyOf(topic).NoRelay }

// hasForwarder reports whether a topic has a consumer like nsq_to_nsq, which reads only this node.
func (s *Sender) hasForwarder(topic string) bool {
	t := s.o.Broker.FindTopic(topic)
	return t != nil && slices.ContainsFunc(t.Channels(), (*queue.Channel).RefusesRelay)
}

// dropsForRoom reports whether a node would drop its own messages, waiting or retained, for those of
// another. These limits hold for all channels of a topic, and max-bytes only refuses.
func (s *Sender) dropsForRoom(p policy.Limits) bool {
	if p.DropOldest && p.MaxDepth > 0 {
		return true
	}
	// retain-bytes counts replicas too, so a forward adds nothing where each node has them all.
	return p.RetainBytes > 0 && p.Replicas < len(s.o.Peers.Members().Permanent())
}

// NeedsOwnJournal reports whether this node should store its replicated publishes itself, however slowly.
func (s *Sender) NeedsOwnJournal() bool {
	// A stop passes over a node without the relay, but any replica may become a journal's leader.
	mayStrand := slices.ContainsFunc(s.o.Peers.Others().Permanent(), func(m peers.Member) bool { return !m.Relays })
	return slices.ContainsFunc(s.o.Broker.Topics(), func(t *queue.Topic) bool {
		usesOwnJournal := s.safetyOf(t.Name()).Replicated() && !s.o.PolicyOf(t.Name()).Homed()
		return usesOwnJournal && (mayStrand || s.isBound(t.Name()))
	})
}
