package replicas

import (
	"math"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// Every replica looks after its own disk:
//
//   - At the disk's reserve its node announces that. Without a majority that has room, a leader takes only small topics; finishes go on.
//   - A leader at its reserve hands over to that majority. If there is none, it removes as much history as gives a
//     majority room. That goes on all replicas.
//   - At half of the reserve the replica takes no more entries, if the others are a majority with free space. If most are that full, no publishes come.
//   - It then misses the finishes that would free its space. So the leader removes it, and invites a node that has room for the journal,
//     which may be the same one later.

// hasFreeSpace reports whether the disk can take some more bytes and keep its reserve.
func (r *Replicas) hasFreeSpace(bytes int64) bool {
	free, reserve := r.o.Space()
	return free-bytes >= reserve
}

// mayStore reports whether this member should store more bytes from its leader. Below half of the disk's reserve it
// does so only if the other replicas have no quorum with free space, because finishes must still be recorded.
func (g *group) mayStore(bytes int64) bool {
	if free, reserve := g.o.Space(); free-bytes >= reserve/2 {
		return true
	}
	m := g.currentState().member
	if m == nil { // it is being created
		return true
	}
	st, nodes := m.Status(), g.r.nodes()
	delete(nodes, g.o.Node)
	knowsVoters := voters(st) > 0
	return knowsVoters && !hasQuorumOn(st, func(n string) bool { return nodes[n].Alive && !nodes[n].isFull() })
}

// OtherDisks describes the disks of the other replicas of a journal.
type OtherDisks struct{ g *group }

// AreMostLow reports whether a journal that this node leads is low on disk: no majority of its replicas
// has enough free space.
func (d OtherDisks) AreMostLow() bool { return d.g.lowOnDisk.Load() }

// Lacking returns how many bytes each replica must free so that a majority regains its minimum of free disk space. That
// is the median shortage, or this node's if the median is unknown.
func (d OtherDisks) Lacking() int64 {
	m := d.g.currentState().member
	if m == nil || !d.AreMostLow() {
		return 0
	}
	var shortages []int64
	nodes := d.g.r.nodes()
	for _, one := range m.Status().Members {
		if one.Voter {
			shortages = append(shortages, nodes[NodeOf(one.Server)].shortage())
		}
	}
	if len(shortages) == 0 {
		return 0
	}
	slices.Sort(shortages)
	if median := shortages[len(shortages)/2]; median != unknownShortage {
		return median
	}
	return d.g.r.shortage()
}

// unknownShortage is that of a full disk whose node does not say how much it lacks, as in release 0.4.
const unknownShortage = math.MaxInt64

// shortage returns how far this disk is below its minimum of free bytes, rounded up so that it is seldom gossiped anew.
func (r *Replicas) shortage() int64 {
	free, reserve := r.o.Space()
	step := max(reserve/64, 1)
	return (max(reserve-free, 0) + step - 1) / step * step
}

// isLowOnDisk reports whether at least half of a journal's voters are on nearly full disks.
func isLowOnDisk(st raftstore.MemberStatus, nodes map[string]Node) bool {
	return !hasQuorumOn(st, func(node string) bool { return !nodes[node].isFull() })
}

// isStuck reports whether a member has refused entries for so long that it should be replaced: a few seconds if its
// node announces a full disk, otherwise a minute. No member counts as stuck while a voter is still catching up.
func (mg *manager) isStuck(m raftstore.ReplicaStatus, st raftstore.MemberStatus, node Node) bool {
	patience := learnerGrace
	if node.isFull() {
		patience = gossipDelay
	}
	isLaggingVoter := func(o raftstore.ReplicaStatus) bool { return o.Voter && !o.InStep && !o.Refuses }
	return mg.since.Lasts("refusing "+m.Server, m.Refuses) > patience && !slices.ContainsFunc(st.Members, isLaggingVoter)
}

// spaceNeeded returns how many bytes a new replica may take.
func (g *group) spaceNeeded() int64 { return files.On(g.o.Disk).DirSize(g.memberDir()) }
