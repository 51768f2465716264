package replicas

import "slices"

// A node with a copy is missed when it stops, and costs the others heartbeats. So a large mesh leaves out the nodes that have no replicated
// topic, such as the sidecars of other services. Such a bystander founds no journal, and gets a copy only if that gains a zone or no other
// node takes it.

// minKeepers nodes keep copies even without a topic, so that a first publish finds a journal, and a lost copy a new place.
const minKeepers = 8

// markBystanders marks the live nodes without a copy, except for those that are needed to make up minKeepers. Keepers that are down count, or
// each restart would add one.
func markBystanders(nodes map[string]Node) {
	needed := minKeepers
	var without []string
	for id, n := range nodes {
		if n.copies() > 0 {
			needed--
		} else if n.Alive && !n.Draining {
			without = append(without, id)
		}
	}
	slices.Sort(without)
	for place, id := range without {
		n := nodes[id]
		n.bystander = place >= needed
		nodes[id] = n
	}
}

// HasCopies reports whether a journal may count on this node.
func (r *Replicas) HasCopies() bool { return len(r.announced()) > 0 }

// StandsBy reports whether this node is a bystander, or cannot know that yet.
func (r *Replicas) StandsBy() bool {
	if r.o.InUse == nil || r.HasCopies() || r.o.InUse() {
		return false
	}
	return !r.isSynced() || r.nodes()[r.o.Node].bystander
}

func (r *Replicas) isSynced() bool {
	select {
	case <-r.o.Synced:
		return true
	default:
		return r.o.Synced == nil
	}
}
