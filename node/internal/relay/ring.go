package relay

import (
	"iter"
	"slices"
)

// ring holds the other source nodes of a topic, and what they announce. After the last id comes the
// first. All channels of the topic share it, so that a channel visits only the source nodes that
// concern it.
type ring struct {
	// nodes has the ids of the other nodes with the topic, sorted.
	nodes []string

	// withoutNote lists the nodes at which every node with consumers subscribes: all if the topic is
	// on few nodes, and otherwise those without a valid announcement.
	withoutNote []string

	notes map[string]Note // nil unless the topic is wide

	// needHelp has the hashes of the channels for which some node asks for help.
	needHelp map[uint32]bool
}

// narrowRing returns the ring of a topic on few nodes, at all of which a channel subscribes.
func narrowRing(nodes []string) ring { return ring{nodes: nodes, withoutNote: nodes} }

// wideRing returns the ring of a topic on many nodes, whose notes decide where a channel subscribes.
func wideRing(nodes []string, notes map[string]Note, needHelp map[uint32]bool) ring {
	r := ring{nodes: nodes, notes: notes, needHelp: needHelp}
	for _, node := range nodes {
		if !notes[node].isValid() {
			r.withoutNote = append(r.withoutNote, node)
		}
	}
	return r
}

func (r ring) has(node string) bool {
	_, found := slices.BinarySearch(r.nodes, node)
	return found
}

// ringPosition says where a source node is on the ring, as seen from this node.
type ringPosition struct {
	// flags are what the source node announces for the channel.
	flags channelFlags

	// nodesAhead counts the nodes with consumers between the source node and this one. They help
	// first.
	nodesAhead int

	// isPermanent is set if this node is one of the few that stay subscribed at the source node even
	// while it asks for no help. walk chooses them.
	isPermanent bool
}

// walk yields source nodes with their places for one channel, backwards from this node. A source
// node's permanent subscribers are the first nodes with consumers that follow it, in the smallest
// area around it that has any: its zone, its region or the mesh. So unless some node asks for help,
// the walk ends once it has passed enough permanent subscribers in this node's zone.
func (r ring) walk(self string, hash uint32) iter.Seq2[string, ringPosition] {
	return func(yield func(string, ringPosition) bool) {
		if r.notes == nil {
			return
		}
		var passed [distances]int // nodes with consumers, in each area of this node
		consumers := r.consumerCounter(hash)
		after, _ := slices.BinarySearch(r.nodes, self)
		here, needHelp := r.notes[self], r.needHelp[hash]
		for i := 0; i < len(r.nodes) && (needHelp || passed[0] < permanentSubscribers); i++ {
			node := r.nodes[(after-1-i+len(r.nodes))%len(r.nodes)]
			note := r.notes[node]
			distance := here.distanceTo(note)
			at := ringPosition{flags: note.flagsOf(hash), nodesAhead: passed[distances-1], isPermanent: passed[distance] < permanentSubscribers}
			itself := 0
			if at.flags&consumed != 0 {
				itself = 1
			}
			// If a smaller area around the source node has consumers on another node, its permanent
			// subscribers come from there.
			for nearer := 0; nearer < distance && at.isPermanent; nearer++ {
				at.isPermanent = consumers(note.areas()[nearer]) == itself
			}
			for shared := distance; shared < distances; shared++ {
				passed[shared] += itself
			}
			if !yield(node, at) {
				return
			}
		}
	}
}

// consumerCounter returns a function that says whether none, one or more source nodes in an area have
// consumers of a channel. All its calls together visit each source node once at most, and usually
// only a few.
func (r ring) consumerCounter(hash uint32) func(area) int {
	counts, uncounted := map[area]int{}, r.nodes
	return func(wanted area) int {
		for ; counts[wanted] < 2 && len(uncounted) > 0; uncounted = uncounted[1:] {
			if note := r.notes[uncounted[0]]; note.flagsOf(hash)&consumed != 0 {
				for _, a := range note.areas() {
					counts[a]++
				}
			}
		}
		return counts[wanted]
	}
}

// area is a zone, a region or, as the zero value, the whole mesh.
type area struct {
	// depth is 2 for a zone, 1 for a region and 0 for the mesh.
	depth int

	region, zone string
}

// areas returns the zone of a node, its region and the whole mesh. The depths tell them apart where names are empty.
func (n Note) areas() [distances]area {
	return [...]area{{2, n.Region, n.Zone}, {1, n.Region, ""}, {}}
}

// distanceTo returns 0 if two nodes are in the same zone, 1 if they share only the region, and
// otherwise 2. That is the index in areas of the smallest area that they share.
func (n Note) distanceTo(other Note) int {
	switch {
	case n.Region != other.Region:
		return 2
	case n.Zone != other.Zone:
		return 1
	}
	return 0
}
