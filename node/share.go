package node

import (
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// share returns this node's part of a topic's max-rate and max-in-flight. The live nodes that have the topic get equal parts.
func (n *Node) share(topic string) (s queue.Share) {
	t := n.registry.View().Topic(topic)
	if t == nil {
		return s
	}
	for _, id := range t.Deliverers() {
		if id != n.registry.ID() {
			s.Others++
		}
		if id < n.registry.ID() {
			s.Before++ // the nodes with the lowest ids get the remainder of an uneven division
		}
	}
	return s
}

// reshare recomputes this node's part of max-rate and max-in-flight for the topics that have changed. It returns
// c.View.
func (n *Node) reshare(c registry.Changes) *registry.View {
	switch {
	case !n.Policies().Throttle():
	case c.All:
		n.broker.Reshare()
	default:
		for _, name := range c.Topics {
			if t := n.broker.FindTopic(name); t != nil {
				t.Reshare()
			}
		}
	}
	return c.View
}
