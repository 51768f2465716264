package admin

import (
	"cmp"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/clientname"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

// NodeRow is a node in a list: a member of the mesh, or a stock nsqd that registered with one.
type NodeRow struct {
	// Name is unique. A node without a unique name goes by its address.
	Name string `json:"name"`

	// ID is empty for a stock nsqd.
	ID string `json:"id"`

	// Address is the host:port of its HTTP API.
	Address string `json:"address"`

	TCPAddress string `json:"tcp_address"`
	Hostname   string `json:"hostname"`

	// Version is that of the nsqd with which it is compatible.
	Version string `json:"version"`

	Zone   string `json:"zone"`
	Region string `json:"region"`

	// Self is set for the node that gives this answer.
	Self bool `json:"self"`

	// Stock is set for a registered nsqd, which is not a member.
	Stock bool `json:"stock"`

	// Status is what gossip says: alive, suspect, dead, left or unknown. A stock nsqd is always alive.
	Status string `json:"status"`

	// StatusFor is how long it has had that status, in milliseconds.
	StatusFor int64 `json:"status_for_ms"`

	Draining bool `json:"draining"`

	// Stopping is set while it shuts down, and only waits for its running jobs.
	Stopping bool `json:"stopping,omitempty"`

	// Sidecar is set if it gets no replica, home or vote.
	Sidecar bool `json:"sidecar,omitempty"`

	// Answers is set if it answered the latest request for its counters.
	Answers bool `json:"answers"`

	// Why says in words why it does not answer. It is empty if it does.
	Why string `json:"why"`

	// SeenMs is the age of its numbers if it does not answer, or -1 if there are none.
	SeenMs int64 `json:"seen_ms"`

	// Health is OK, or its disk error.
	Health string `json:"health"`

	// OutOfDate is set if another node has a later Version.
	OutOfDate bool `json:"outofdate"`

	// StartTime is in Unix seconds, or 0 if it is not known.
	StartTime int64 `json:"start_time"`

	Counts
	Topics   int `json:"topics"`
	Channels int `json:"channels"`

	// Tombstoned names the topics whose lookups leave it out.
	Tombstoned []string `json:"tombstoned"`

	// Vitals describes its process and disk. It is null for a stock nsqd, or if it did not answer.
	Vitals *api.Vitals `json:"vitals"`
}

// UpMs returns the uptime that a node reports or, for a stock nsqd, the time since its start; 0 if it is not known.
func (n *NodeRow) UpMs() int64 {
	switch {
	case n.Vitals != nil:
		return n.Vitals.UptimeMs
	case n.StartTime > 0 && n.Answers:
		return time.Since(time.Unix(n.StartTime, 0)).Milliseconds()
	}
	return 0
}

// Release returns the release of nsqmesh that a node runs or, of a stock nsqd, its version.
func (n *NodeRow) Release() string {
	switch {
	case n.Vitals != nil:
		return n.Vitals.Product
	case n.Stock:
		return n.Version
	}
	return "" // it does not answer
}

// DiskTrouble says how the node's disk is slow or hangs, or lately did. It returns "" for a disk that is well.
func (n *NodeRow) DiskTrouble() string {
	if n.Vitals == nil || n.Vitals.SlowDisk == nil {
		return ""
	}
	d := n.Vitals.SlowDisk
	took := fmt.Sprintf("%.1f s", float64(d.SyncMs)/1000)
	switch {
	case d.Hangs:
		return "its disk hangs: no fsync has ended for " + took
	case d.Recovering:
		return "its disk was slow within the last two minutes: an fsync took " + took
	}
	return "its disk is slow: an fsync takes " + took
}

// NodeList is all nodes, sorted by name.
type NodeList struct {
	Coverage
	*Page
	Nodes []NodeRow `json:"nodes"`
}

// NodeDetail is one node with its topics, channels and connections.
type NodeDetail struct {
	Coverage

	// Known is always true, because an unknown node is an error.
	Known bool `json:"known"`

	NodeRow

	// Risk says what its failure does to its messages.
	Risk NodeRisk `json:"risk"`

	TopicRows   []TopicRow   `json:"topic_rows"`
	ChannelRows []ChannelRow `json:"channel_rows"`

	// ClientRows lists the consumers, and then the publishers.
	ClientRows []ClientRow `json:"client_rows"`

	Memory *api.Memory `json:"memory"`
}

// ClientRow is a connection, of a consumer or of a producer.
type ClientRow struct {
	Node string `json:"node"`

	// NodeAddress is the address of the node's HTTP API.
	NodeAddress string `json:"node_address"`

	NodeZone   string `json:"node_zone"`
	NodeRegion string `json:"node_region"`

	// Topic is the one that it consumes, or published to last.
	Topic string `json:"topic"`

	// Channel is empty for a publisher.
	Channel string `json:"channel"`

	Client

	// Published counts a publisher's messages to Topic.
	Published int64 `json:"published"`

	// Connected is the age of the connection in nanoseconds. It depends on the clocks of its node and
	// of the one that answers.
	Connected time.Duration `json:"connected"`
}

// Name returns the client id with the host name, as errors, attempts and dead letters give it before
// the address.
func (c *ClientRow) Name() string {
	return cmp.Or(clientname.ClientName(c.ClientID, c.Hostname), c.RemoteAddress)
}

// Client is a connection in /stats.
type Client struct {
	api.Client
	Authed          bool   `json:"authed"`
	AuthIdentity    string `json:"auth_identity"`
	AuthIdentityURL string `json:"auth_identity_url"`
}

// ClientList is all consumers, sorted by topic, channel and node.
type ClientList struct {
	Coverage
	*Page
	Clients []ClientRow `json:"clients"`
}

// MeshView is the state of all members, as the node that answers sees it.
type MeshView struct {
	api.Mesh

	// Releases has the release of nsqmesh, by the id of each member that answers.
	Releases map[string]string `json:"releases"`

	// Stock lists the nsqds that registered with a member.
	Stock []NodeRow `json:"stock"`

	// Raft is the state of the catalog group, or null without raft.
	Raft *api.Raft `json:"raft"`

	// RaftNodes has each node's own view of the catalog group.
	RaftNodes []RaftNode `json:"raft_nodes"`

	// Journals lists those of replicated topics, as their leaders report them.
	Journals []api.Journal `json:"journals"`
}

// LookupView lists the lookup addresses and the topics without a producer.
type LookupView struct {
	Coverage

	// Lookupds has the HTTP addresses at which live members serve lookups.
	Lookupds []string `json:"lookupds"`

	// Inactive lists the known topics whose nodes, if any, are all down or tombstoned.
	Inactive []InactiveRow `json:"inactive"`
}

// InactiveRow is a topic for which lookups return no producer.
type InactiveRow struct {
	Topic    string   `json:"topic"`
	Channels []string `json:"channels"`

	// Tombstoned names the nodes that have it and are hidden.
	Tombstoned []string `json:"tombstoned"`

	// Away names the nodes that have it and do not answer.
	Away []string `json:"away"`

	// Messages counts the topic's waiting messages. For a node that is away, its last known number is
	// used.
	Messages int64 `json:"messages"`
}

// RaftNode is a node's own view of the catalog group. Without an answer only its name, role and error are set.
type RaftNode struct {
	Node string `json:"node"`

	// Role is leader, voter, spare, follower, or none while there is no group yet.
	Role string `json:"role"`

	// Leader names the node that it follows, or is empty.
	Leader string `json:"leader"`

	Term         uint64 `json:"term"`
	CommitIndex  uint64 `json:"commit_index"`
	AppliedIndex uint64 `json:"applied_index"`

	// LastContactMs is the time since its last contact with the leader, or -1 if none is known.
	LastContactMs int64 `json:"last_contact_ms"`

	Snapshots uint64 `json:"snapshots"`

	// SnapshotAgeMs is the age of its latest snapshot, or -1 if none is known.
	SnapshotAgeMs int64 `json:"snapshot_age_ms"`

	// Error says why the node's state is unknown. It is empty if the node answered.
	Error string `json:"error"`
}

// Standing returns the node's standing. Nodes that stopped empty have no row.
func (n *NodeRow) Standing() standing.Standing { return standing.Of(n.Status, false) }
