package node

import "github.com/nsqmesh/nsqmesh/node/queue"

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
			s.Before++
		}
	}
	return s
}

// reshare follows a change of the nodes or of their topics.
func (n *Node) reshare() {
	if n.Policies().Throttle() {
		n.broker.Reshare()
	}
}
