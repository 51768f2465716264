package node

import (
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// Stats returns the statistics of the queues, with the relay's counters. An empty name means all.
func (n *Node) Stats(topic, channel string) []api.Topic {
	all := n.broker.Stats(topic, channel)
	if n.relaying != nil {
		n.relaying.addCounters(all)
	}
	return all
}

// JournalStats returns the figures of the journals by durability. All replicas on this node count as one journal, "replicated".
func (n *Node) JournalStats() map[string]journal.Stats {
	all := n.o.Queues.Journals.Stats()
	if r := n.Replication.replicas; r != nil {
		replicated := r.JournalStats()
		replicated.Retained = n.o.Queues.Journals.ReplicatedRetained()
		all["replicated"] = replicated
	}
	return all
}
