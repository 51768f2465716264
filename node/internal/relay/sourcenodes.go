package relay

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// sourceNodes holds what a source knows about the source nodes that have offered it messages, and
// what they know about its load. The order is that of their turns. source.mu guards it.
type sourceNodes []sourceNode

// sourceNode is another node that has messages, or that takes this node to be busy.
type sourceNode struct {
	offer

	// hasMessages is set from an offer until the answer to a pull says that there are no more.
	hasMessages bool

	// need is from the node's latest offer, and says how long its backlog has waited; see
	// queue.Channel.Need.
	need time.Duration

	// urgent is set by rank if the node's backlog has waited so much longer than those of this node
	// and of nearer ones that its messages take turns with theirs.
	urgent bool

	// told is the load of this node as the source node believes it: the last one sent, with the
	// messages received since.
	told queue.Load
}

func (all sourceNodes) find(node *upstream) *sourceNode {
	for i := range all {
		if all[i].from == node {
			return &all[i]
		}
	}
	return nil
}

func (all *sourceNodes) remove(node *upstream) {
	*all = slices.DeleteFunc(*all, func(l sourceNode) bool { return l.from == node })
}

// add records that a node offers messages. need says how long its backlog has waited, and a node
// repeats its offer to update that.
func (all *sourceNodes) add(o offer, need time.Duration) {
	l := all.find(o.from)
	if l == nil {
		*all = append(*all, sourceNode{})
		l = &(*all)[len(*all)-1]
	}
	if !l.hasMessages {
		l.told.Room = max(l.told.Room, 1) // the source node may be keeping messages for this node until it hears otherwise
	}
	l.offer, l.hasMessages, l.need = o, true, need
}

// received records a source node's answer to a pull, and puts that source node last.
func (all *sourceNodes) received(node *upstream, messages int, more bool) {
	found := all.find(node)
	if found == nil {
		return
	}
	l := *found
	l.hasMessages, l.told = more, l.told.After(messages)
	l.urgent = l.urgent && more
	all.remove(node)
	*all = append(*all, l)
}

// next returns the first node with messages that is urgent, because its backlog is much older, or
// that is among the nearest. With onlyUrgent, nearness does not count. It skips the nodes in
// overdue, which have not answered a pull in time, and returns nil if none is left.
func (all sourceNodes) next(onlyUrgent bool, overdue []*upstream) *sourceNode {
	canAsk := func(l *sourceNode) bool { return l.hasMessages && !slices.Contains(overdue, l.from) }
	nearest := distances
	for i := range all {
		if canAsk(&all[i]) {
			nearest = min(nearest, all[i].from.distance)
		}
	}
	for i := range all {
		if l := &all[i]; canAsk(l) && (l.urgent || (!onlyUrgent && l.from.distance == nearest)) {
			return l
		}
	}
	return nil
}

// anyNeedy reports whether a source node's messages have waited long enough that it may be urgent.
func (all sourceNodes) anyNeedy(lead queue.Lead) bool {
	return slices.ContainsFunc(all, func(l sourceNode) bool { return l.hasMessages && lead.Outranks(l.need, 0) })
}

// rank marks a node as urgent if its backlog is much older, as lead.Outranks judges, than both the
// local backlog and those of all nearer nodes. waited is the age of the local backlog. Urgent nodes
// are pulled from although nearer messages wait.
func (all sourceNodes) rank(waited time.Duration, lead queue.Lead) {
	for distance := range distances {
		longest := waited
		for i := range all {
			if l := &all[i]; l.from.distance == distance {
				if l.urgent = l.hasMessages && lead.Outranks(l.need, waited); l.hasMessages {
					longest = max(longest, l.need)
				}
			}
		}
		waited = longest
	}
}

// tell sends the local consumers' load to the nodes whose idea of it would mislead them. A node
// without messages is told when the load has improved. One with messages learns the load from the
// next pull, so it is told only while there is no room to pull. Nodes that owe the answer to a pull
// are skipped.
func (all *sourceNodes) tell(load queue.Load, isPulling func(*upstream) bool) {
	for i := range *all {
		l := &(*all)[i]
		misleads := load.Improves(l.told)
		if l.hasMessages {
			misleads = load.Room == 0 && (l.told.Room > 0 || load.Healthy != l.told.Healthy)
		}
		if misleads && !isPulling(l.from) {
			l.told = load
			l.from.report(l.number, load)
		}
	}
}

// forgetInformed removes the nodes that have no messages and already take the consumers here to be
// idle, because they need no further report of the load.
func (all *sourceNodes) forgetInformed() {
	*all = slices.DeleteFunc(*all, func(l sourceNode) bool { return !l.hasMessages && l.told.IsIdle() })
}
