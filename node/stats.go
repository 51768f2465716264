package node

import (
	"cmp"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// Stats returns the statistics of the queues, with the relay's counters. An empty name means all.
func (n *Node) Stats(topic, channel string) []api.Topic {
	all := n.broker.Stats(topic, channel)
	for i := range all {
		all[i].Move = n.moveOf(&all[i])
	}
	if n.relaying != nil {
		n.relaying.addCounters(all)
	}
	return all
}

// moveOf describes the move of a topic's messages to the storage that its policy asks for, even if that has yet to
// begin, or returns nil if there is none. Messages in flight that are in no journal do not count, since they move only
// if they are requeued.
func (n *Node) moveOf(stats *api.Topic) *api.Move {
	t := n.broker.FindTopic(stats.Name)
	if t == nil || t.Safety() == 0 {
		return nil
	}
	if progress := n.mover.Progress(stats.Name); progress != nil {
		return progress
	}
	if p := t.Policy(); !homeOf(p).IsZero() && p.HomeSafety < n.peers.SafetyOn(p.Home.ID, *p) {
		return cmp.Or(move.Obstacle(n.homes.Obstacle(stats.Name)), &api.Move{})
	}
	notInFlight := stats.LessSafe
	for _, c := range stats.Channels {
		notInFlight -= c.InFlight
	}
	// Any excess of LessSafe over NotDurable is in a journal that is not safe enough, and moves even while in flight.
	if notInFlight > 0 || (stats.LessSafe > 0 && stats.LessSafe > t.NotDurable()) {
		return &api.Move{Remaining: t.NotDurable()}
	}
	return nil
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

// DiskWait describes a publisher that mostly waits for this node's disk, or returns nil.
func (n *Node) DiskWait() *api.DiskWait { return n.o.Queues.Journals.DiskWait() }

// HoldsDurableMessages reports whether the journals that only this node has hold unfinished messages.
func (n *Node) HoldsDurableMessages() bool { return n.o.Queues.Journals.HoldsMessages() }
