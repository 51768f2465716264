package node

// HoldsNothing reports whether the node has no message or history that outlives a stop, no copy of a journal, and is the home of no topic.
func (n *Node) HoldsNothing() bool {
	for _, t := range n.broker.Topics() {
		if t.Retained() > 0 {
			return false
		}
	}
	return n.load().durable == 0 && !n.Replication.hasCopies() && !n.homes.NeedsThisNode() && n.broker.Health() == nil
}
