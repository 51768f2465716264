package api

// Lookup is the answer of /lookup, /nodes, /topics and /channels of an nsqlookupd; each sends a part of it.
type Lookup struct {
	Topics    []string   `json:"topics,omitempty"`
	Channels  []string   `json:"channels,omitempty"`
	Producers []Producer `json:"producers,omitempty"`
}

// Producer is an nsqd in lookups.
type Producer struct {
	RemoteAddress    string   `json:"remote_address"`
	Hostname         string   `json:"hostname"`
	BroadcastAddress string   `json:"broadcast_address"`
	TCPPort          int      `json:"tcp_port"`
	HTTPPort         int      `json:"http_port"`
	Version          string   `json:"version"`
	Zone             string   `json:"topology_zone"`
	Region           string   `json:"topology_region"`
	Tombstones       []bool   `json:"tombstones,omitempty"` // one for each topic, in /nodes
	Topics           []string `json:"topics,omitempty"`     // in /nodes
}

// Registration is a producer in the answer of an nsqlookupd's /debug.
type Registration struct {
	BroadcastAddress string `json:"broadcast_address"`
	Hostname         string `json:"hostname"`
	HTTPPort         int    `json:"http_port"`
	ID               string `json:"id"`          // for a registered nsqd, the address of its connection
	LastUpdate       int64  `json:"last_update"` // Unix nanoseconds
	TCPPort          int    `json:"tcp_port"`
	Tombstoned       bool   `json:"tombstoned"`
	TombstonedAt     int64  `json:"tombstoned_at"` // of Go's zero time if there is no tombstone, as in stock NSQ
	Region           string `json:"topology_region"`
	Zone             string `json:"topology_zone"`
	Version          string `json:"version"`
}

// Mesh is the answer of /mesh.
type Mesh struct {
	Self     string   `json:"self"`          // id of the node that answers
	Isolated bool     `json:"isolated"`      // it cannot reach any other member
	Hash     string   `json:"registry_hash"` // equal on members with the same registry
	Agree    bool     `json:"agree"`         // all present members have the same registry
	Members  []Member `json:"members"`
	Raft     *Raft    `json:"raft,omitempty"`

	Weaknesses []Weakness `json:"weaknesses,omitempty"` // shown only to those who may view all topics

	ExternalAddress string `json:"external_address,omitempty"` // the --external-address whose host the request names
}

// Member is a member of the mesh.
type Member struct {
	ID               string  `json:"id"`
	Name             string  `json:"name"`
	Address          string  `json:"address"` // its gossip address
	Status           string  `json:"status"`  // alive, suspect, dead, left or unknown
	StatusForMs      int64   `json:"status_for_ms"`
	Self             bool    `json:"self"`
	Linked           bool    `json:"linked"`
	Outdated         bool    `json:"outdated,omitempty"` // it runs, and is refused because its release is too old
	RoundTripMs      float64 `json:"round_trip_ms"`
	ClockAheadMs     int64   `json:"clock_ahead_ms,omitempty"` // of the answering node's; negative if it is behind
	Hostname         string  `json:"hostname"`
	BroadcastAddress string  `json:"broadcast_address"`
	TCPPort          int     `json:"tcp_port"`
	HTTPPort         int     `json:"http_port"`
	LookupTCPPort    int     `json:"lookup_tcp_port"`
	LookupHTTPPort   int     `json:"lookup_http_port"`
	Version          string  `json:"version"`
	Zone             string  `json:"topology_zone"`
	Region           string  `json:"topology_region"`
	Draining         bool    `json:"draining"`
	NodeID           *int    `json:"node_id"` // the one in its message ids
	Generation       uint64  `json:"generation"`
	RegistryVersion  uint64  `json:"registry_version"`
	RegistryEntries  int     `json:"registry_entries"`
	RegistryHash     string  `json:"registry_hash"`
	Agrees           *bool   `json:"agrees"`          // its registry equals that of the node that answers; null if unknown
	Error            string  `json:"error"`           // why it is unknown
	Empty            bool    `json:"empty,omitempty"` // it has left and holds nothing, so it is forgotten after ten minutes

	Sidecar      bool `json:"sidecar,omitempty"`       // it comes and goes, so it gets no replica, home or vote
	Stopping     bool `json:"stopping,omitempty"`      // it only waits for its running jobs, and counts as stopped in checks
	CleanRestart bool `json:"clean_restart,omitempty"` // the node that answers has seen its run before this one stop cleanly
}

// Present reports whether the member takes part in the mesh. A suspect does until it is declared dead.
func (m *Member) Present() bool { return m.Status == "alive" || m.Status == "suspect" }

// Raft is the answer of /raft: a node's view of the catalog group of its mesh.
type Raft struct {
	Authority     bool         `json:"authority"`  // the catalog decides on deletes, pauses and creates
	Candidate     bool         `json:"candidate"`  // this node may join the group
	Role          string       `json:"role"`       // of this node: leader, voter, spare, none yet, or follower
	ClusterID     string       `json:"cluster_id"` // empty before the group has begun
	Generation    uint64       `json:"generation"` // counts recoveries
	Leader        string       `json:"leader"`     // name of the node; empty if there is none
	LastLeader    string       `json:"last_leader"`
	Quorum        bool         `json:"quorum"`
	Voters        int          `json:"voters"`
	VotersAlive   int          `json:"voters_alive"`
	VotersWanted  int          `json:"voters_wanted"`
	Spares        int          `json:"spares"`
	LeaderlessMs  int64        `json:"leaderless_ms"`
	Term          uint64       `json:"term"`
	LastIndex     uint64       `json:"last_index"`
	CommitIndex   uint64       `json:"commit_index"`
	AppliedIndex  uint64       `json:"applied_index"`
	SnapshotIndex uint64       `json:"snapshot_index"`
	Snapshots     uint64       `json:"snapshots"`       // written or received since the node started
	SnapshotAgeMs int64        `json:"snapshot_age_ms"` // of the last one; -1 if there is none
	LastContactMs int64        `json:"last_contact_ms"` // since the last contact with the leader; -1 if there was none
	Servers       []RaftServer `json:"servers"`
	Retired       string       `json:"retired"` // why this node left the group
}

// RaftServer is a member of the catalog group.
type RaftServer struct {
	ID     string `json:"id"`
	Node   string `json:"node"`
	Name   string `json:"name"`
	Voter  bool   `json:"voter"`
	Leader bool   `json:"leader"`
	Alive  bool   `json:"alive"`
}

// Role returns leader, voter or spare.
func (s RaftServer) Role() string {
	switch {
	case s.Leader:
		return "leader"
	case s.Voter:
		return "voter"
	}
	return "spare"
}

// LookupInfo is the answer of /info on a lookup port.
type LookupInfo struct {
	Version   string `json:"version"`
	HTTPSPort int    `json:"https_port,omitempty"` // where tokens and changes should go instead
}
