package metrics

import (
	"time"

	"github.com/nsqmesh/nsqmesh/raftstore"
)

// raft sends the metrics of the catalog group. It is called on nodes that know a group, members or not, and on candidates that wait
// for one.
func (s *scrape) raft(r raftstore.Status) {
	gauge(s, "raft_info", "Always 1. cluster_id identifies the catalog group, and is empty until there is one.", 1, "cluster_id", r.Cluster)
	gauge(s, "raft_authority", "1 if the catalog decides on creates, deletes, pauses and policies; 0 before its group forms or while off.",
		oneIf(r.Authority))
	gauge(s, "raft_candidate", "1 if this node may join the catalog group.", oneIf(r.Candidate))
	gauge(s, "raft_has_leader", "1 if this node knows a leader.", oneIf(r.HasLeader()))
	gauge(s, "raft_has_quorum", "1 if this node knows a leader and sees a majority of the voters alive.", oneIf(r.Quorum()))
	gauge(s, "raft_is_leader", "1 if this node is the leader of the catalog group.", oneIf(r.Leads()))
	voters, alive, spares := r.Seats()
	gauge(s, "raft_voters", "Voters of the catalog group, by whether this node sees them alive.", alive, "alive", "yes")
	gauge(s, "raft_voters", "Voters of the catalog group, by whether this node sees them alive.", voters-alive, "alive", "no")
	gauge(s, "raft_spares", "Members of the catalog group that have a replica and no vote.", spares)
	if r.Term > 0 { // only members have a log
		gauge(s, "raft_term", "Term of the group's last election.", r.Term)
		gauge(s, "raft_last_index", "Index of the last entry in the raft log.", r.LastIndex)
		gauge(s, "raft_commit_index", "Index of the last committed entry.", r.CommitIndex)
	}
	gauge(s, "raft_applied_index", "Index of the last entry applied on this node, whether or not it is in the group.", r.Applied)
	s.age("raft_last_contact_seconds", "Time since this node's last contact with the leader; 0 on the leader.", r.LastContact)
	if r.Term > 0 {
		counter(s, "raft_snapshots_total", "Raft snapshots that this node wrote or received from the leader.", r.Snapshots)
		gauge(s, "raft_snapshot_index", "Index of the last entry in the last snapshot, 0 if there is none.", r.Snapshot)
	}
	s.age("raft_snapshot_age_seconds", "Age of the last snapshot.", r.SnapshotAge)
}

// age sends the time since an event, or nothing if d is negative, which means never.
func (s *scrape) age(name, help string, d time.Duration) {
	if d >= 0 {
		gauge(s, name, help, d.Seconds())
	}
}
