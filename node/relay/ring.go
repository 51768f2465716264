package relay

import (
	"iter"
	"slices"
)

// ring holds the other owners of a topic, and what they announce. After the last id comes the first. All channels of
// the topic share it, so that a channel visits only the owners that concern it.
type ring struct {
	owners      []string        // sorted
	withoutNote []string        // those of them at which every node with consumers subscribes
	notes       map[string]Note // nil unless the topic is wide
	called      map[uint32]bool // hashes of the channels for which some node calls for help
}

func narrowRing(owners []string) ring { return ring{owners: owners, withoutNote: owners} }

func wideRing(owners []string, notes map[string]Note, called map[uint32]bool) ring {
	r := ring{owners: owners, notes: notes, called: called}
	for _, owner := range owners {
		if !notes[owner].isValid() {
			r.withoutNote = append(r.withoutNote, owner)
		}
	}
	return r
}

func (r ring) has(owner string) bool {
	_, found := slices.BinarySearch(r.owners, owner)
	return found
}

// place says where an owner is on the ring, as seen from this node.
type place struct {
	marks      marks
	nodesAhead int  // those with consumers that follow the owner sooner than this node does
	isKeeper   bool // this node must stay subscribed there
}

// walk yields owners with their places for one channel, backwards from this node. An owner's keepers are the first nodes
// with consumers that follow it, in the smallest area around it that has any: its zone, its region or the mesh. So unless
// some node calls for help, the walk ends once it has passed enough keepers in this node's zone.
func (r ring) walk(self string, hash uint32) iter.Seq2[string, place] {
	return func(yield func(string, place) bool) {
		if r.notes == nil {
			return
		}
		var passed [distances]int // nodes with consumers, in each area of this node
		consumers := r.consumerCounter(hash)
		after, _ := slices.BinarySearch(r.owners, self)
		here, called := r.notes[self], r.called[hash]
		for i := 0; i < len(r.owners) && (called || passed[0] < keepers); i++ {
			owner := r.owners[(after-1-i+len(r.owners))%len(r.owners)]
			note := r.notes[owner]
			distance := here.distanceTo(note)
			at := place{marks: note.marksOf(hash), nodesAhead: passed[distances-1], isKeeper: passed[distance] < keepers}
			itself := 0
			if at.marks&consumed != 0 {
				itself = 1
			}
			for nearer := 0; nearer < distance && at.isKeeper; nearer++ {
				at.isKeeper = consumers(note.areas()[nearer]) == itself
			}
			for shared := distance; shared < distances; shared++ {
				passed[shared] += itself
			}
			if !yield(owner, at) {
				return
			}
		}
	}
}

// consumerCounter returns a function that says whether none, one or more owners in an area have consumers of a channel.
// All its calls together visit each owner once at most, and usually only a few.
func (r ring) consumerCounter(hash uint32) func(area) int {
	counts, uncounted := map[area]int{}, r.owners
	return func(wanted area) int {
		for ; counts[wanted] < 2 && len(uncounted) > 0; uncounted = uncounted[1:] {
			if note := r.notes[uncounted[0]]; note.marksOf(hash)&consumed != 0 {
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
	depth        int
	region, zone string
}

// areas returns the zone of a node, its region and the whole mesh. The depths tell them apart where names are empty.
func (n Note) areas() [distances]area {
	return [...]area{{2, n.Region, n.Zone}, {1, n.Region, ""}, {}}
}

// distanceTo returns the index of the smallest area that two nodes share.
func (n Note) distanceTo(other Note) int {
	switch {
	case n.Region != other.Region:
		return 2
	case n.Zone != other.Zone:
		return 1
	}
	return 0
}
