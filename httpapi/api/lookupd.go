package api

import "github.com/nsqmesh/nsqmesh/internal/standing"

// Lookup is the answer of /lookup, /nodes, /topics and /channels of an nsqlookupd; each sends a part of it.
type Lookup struct {
	Topics    []string   `json:"topics,omitempty"`
	Channels  []string   `json:"channels,omitempty"`
	Producers []Producer `json:"producers,omitempty"`
}

// Producer is an nsqd in lookups.
type Producer struct {
	RemoteAddress string `json:"remote_address"`
	Hostname      string `json:"hostname"`

	// BroadcastAddress is the host that clients dial, with TCPPort or HTTPPort.
	BroadcastAddress string `json:"broadcast_address"`

	TCPPort  int    `json:"tcp_port"`
	HTTPPort int    `json:"http_port"`
	Version  string `json:"version"`
	Zone     string `json:"topology_zone"`
	Region   string `json:"topology_region"`

	// Tombstones says for each entry of Topics whether its lookups hide this producer. Only /nodes has it.
	Tombstones []bool `json:"tombstones,omitempty"`

	// Topics names the producer's topics. Only /nodes has it.
	Topics []string `json:"topics,omitempty"`
}

// Registration is a producer in the answer of an nsqlookupd's /debug.
type Registration struct {
	BroadcastAddress string `json:"broadcast_address"`
	Hostname         string `json:"hostname"`
	HTTPPort         int    `json:"http_port"`

	// ID equals the producer's remote_address in lookups. For a registered nsqd, that is the address
	// of its connection.
	ID string `json:"id"`

	// LastUpdate is when the producer was last heard from, in Unix nanoseconds.
	LastUpdate int64 `json:"last_update"`

	TCPPort    int  `json:"tcp_port"`
	Tombstoned bool `json:"tombstoned"`

	// TombstonedAt is when the tombstone was set, in Unix nanoseconds. Without one it is a large
	// negative number, which stands for Go's zero time, as in stock NSQ.
	TombstonedAt int64 `json:"tombstoned_at"`

	Region  string `json:"topology_region"`
	Zone    string `json:"topology_zone"`
	Version string `json:"version"`
}

// Mesh is the answer of /mesh.
type Mesh struct {
	// Self is the id of the node that answers.
	Self string `json:"self"`

	// Isolated is set if the answering node cannot reach any other member.
	Isolated bool `json:"isolated"`

	// Hash is equal on members that have the same registry.
	Hash string `json:"registry_hash"`

	// Agree is set if all present members are known to have the same registry. It means nothing with
	// compare=false.
	Agree bool `json:"agree"`

	Members []Member `json:"members"`

	// Raft is absent if the mesh has no catalog group, and this node may not join one.
	Raft *Raft `json:"raft,omitempty"`

	// Weaknesses lists security problems. It is absent with compare=false, and for a user who may not
	// view all topics.
	Weaknesses []Weakness `json:"weaknesses,omitempty"`

	// ExternalAddress is the --external-address whose host the request names, if any.
	ExternalAddress string `json:"external_address,omitempty"`
}

// Member is a member of the mesh, as the answering node sees it.
type Member struct {
	ID   string `json:"id"`
	Name string `json:"name"`

	// Address is the member's gossip address.
	Address string `json:"address"`

	// Status is "alive", "suspect", "dead" or "left". It is "unknown" if gossip has not met the
	// member since the answering node started, which counts like "dead".
	Status string `json:"status"`

	// StatusForMs says for how many milliseconds the member has had that status.
	StatusForMs int64 `json:"status_for_ms"`

	// Self is set for the answering node.
	Self bool `json:"self"`

	// Linked is set if the answering node has a direct connection to the member.
	Linked bool `json:"linked"`

	// Outdated is set if the member runs, but is refused because its release is too old.
	Outdated bool `json:"outdated,omitempty"`

	// RoundTripMs is measured over the direct connection, in milliseconds. It is 0 if unknown.
	RoundTripMs float64 `json:"round_trip_ms"`

	// ClockAheadMs says by how many milliseconds the member's clock is ahead of the answering node's.
	// It is negative if it is behind.
	ClockAheadMs int64 `json:"clock_ahead_ms,omitempty"`

	Hostname         string `json:"hostname"`
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"`
	LookupTCPPort    int    `json:"lookup_tcp_port"`
	LookupHTTPPort   int    `json:"lookup_http_port"`
	Version          string `json:"version"`
	Zone             string `json:"topology_zone"`
	Region           string `json:"topology_region"`
	Draining         bool   `json:"draining"`

	// NodeID is the number that the member puts into its message ids. It is null if it has announced none.
	NodeID *int `json:"node_id"`

	// Generation rises with each start of the member.
	Generation uint64 `json:"generation"`

	// RegistryVersion rises with each change of the entries that the member announces, such as its topics.
	RegistryVersion uint64 `json:"registry_version"`

	// RegistryEntries is the number of entries that the member announces.
	RegistryEntries int `json:"registry_entries"`

	// RegistryHash is the hash of the member's whole registry. It is empty if the member was not
	// asked or did not answer.
	RegistryHash string `json:"registry_hash"`

	// Agrees says whether the member's registry equals that of the answering node. It is null if unknown.
	Agrees *bool `json:"agrees"`

	// Error says why the request for the member's hash has failed, or is empty.
	Error string `json:"error"`

	// Empty is set if the member has left and holds nothing, so that it is forgotten after ten minutes.
	Empty bool `json:"empty,omitempty"`

	// Sidecar is set for a node that comes and goes with its publisher, and so gets no replica, home
	// or vote.
	Sidecar bool `json:"sidecar,omitempty"`

	// Stopping is set if the member only waits for its running jobs before it exits. Checks count it
	// as stopped.
	Stopping bool `json:"stopping,omitempty"`

	// CleanRestart is set if the answering node has seen the member's previous process stop cleanly.
	CleanRestart bool `json:"clean_restart,omitempty"`
}

// Present reports whether the member takes part in the mesh. A suspect does until it is declared dead.
func (m *Member) Present() bool { return standing.Of(m.Status, m.Empty) == standing.Up }

// Raft is the answer of /raft: a node's view of the catalog group of its mesh.
type Raft struct {
	// Authority is set while the catalog group, rather than gossip, decides on creates, deletes and
	// pauses.
	Authority bool `json:"authority"`

	// Candidate is set if this node may join the group. It is not Raft's state during an election.
	Candidate bool `json:"candidate"`

	// Role is this node's role: "leader", "voter", "spare" for a member without a vote, "none" before
	// it has joined, or "follower" for a node outside the group.
	Role string `json:"role"`

	// ClusterID is the group's random id. It is empty before the group has formed.
	ClusterID string `json:"cluster_id"`

	// Generation rises with each recovery of the group.
	Generation uint64 `json:"generation"`

	// Leader is the name of the leading node, or empty if there is none.
	Leader string `json:"leader"`

	LastLeader   string `json:"last_leader"`
	Quorum       bool   `json:"quorum"`
	Voters       int    `json:"voters"`
	VotersAlive  int    `json:"voters_alive"`
	VotersWanted int    `json:"voters_wanted"`
	Spares       int    `json:"spares"`

	// LeaderlessMs says for how many milliseconds there has been no leader.
	LeaderlessMs int64 `json:"leaderless_ms"`

	Term          uint64 `json:"term"`
	LastIndex     uint64 `json:"last_index"`
	CommitIndex   uint64 `json:"commit_index"`
	AppliedIndex  uint64 `json:"applied_index"`
	SnapshotIndex uint64 `json:"snapshot_index"`

	// Snapshots counts the snapshots that this node has written or received since it started.
	Snapshots uint64 `json:"snapshots"`

	// SnapshotAgeMs is the age of the last snapshot in milliseconds, or -1 if there is none.
	SnapshotAgeMs int64 `json:"snapshot_age_ms"`

	// LastContactMs is the time since the last contact with the leader in milliseconds, or -1 if
	// there was none.
	LastContactMs int64 `json:"last_contact_ms"`

	Servers []RaftServer `json:"servers"`

	// Retired says why this node has left the group until its next start. It is empty otherwise.
	Retired string `json:"retired"`
}

// RaftServer is a member of the catalog group.
type RaftServer struct {
	// ID identifies the server within the group.
	ID string `json:"id"`

	// Node is the id of the server's node, and Name its name. Both are empty if no node announces the
	// server.
	Node string `json:"node"`

	Name   string `json:"name"`
	Voter  bool   `json:"voter"`
	Leader bool   `json:"leader"`

	// Alive is set if the server counts for a majority: its node is up, and it can write to its log.
	Alive bool `json:"alive"`

	// CannotWrite is set if the server's node is up, but the writes to its log fail or hang.
	CannotWrite bool `json:"cannot_write,omitempty"`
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
	Version string `json:"version"`

	// HTTPSPort is the port of the same API with TLS, where tokens and changes should go. It is
	// absent if there is none.
	HTTPSPort int `json:"https_port,omitempty"`
}
