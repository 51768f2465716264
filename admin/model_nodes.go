package admin

import (
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// NodeRow is a node in a list: a member of the mesh, or a stock nsqd that registered with one.
type NodeRow struct {
	Name       string `json:"name"`    // unique; its address if it has no unique name
	ID         string `json:"id"`      // empty for a stock nsqd
	Address    string `json:"address"` // of its HTTP API, host:port
	TCPAddress string `json:"tcp_address"`
	Hostname   string `json:"hostname"`
	Version    string `json:"version"` // of nsqd that it is compatible with
	Zone       string `json:"zone"`
	Region     string `json:"region"`
	Self       bool   `json:"self"`  // the node that answers
	Stock      bool   `json:"stock"` // a registered nsqd, not a member
	Status     string `json:"status"`
	StatusFor  int64  `json:"status_for_ms"`
	Draining   bool   `json:"draining"`
	Stopping   bool   `json:"stopping,omitempty"` // it only waits for its running jobs
	Sidecar    bool   `json:"sidecar,omitempty"`  // it gets no replica, home or vote
	Answers    bool   `json:"answers"`            // it answered the latest request
	Why        string `json:"why"`                // why it does not answer
	SeenMs     int64  `json:"seen_ms"`            // age of its numbers if it does not answer; -1 if there are none
	Health     string `json:"health"`             // OK, or its disk error
	OutOfDate  bool   `json:"outofdate"`          // another node has a later version
	StartTime  int64  `json:"start_time"`         // Unix seconds; 0 if not known
	Counts
	Topics     int         `json:"topics"`
	Channels   int         `json:"channels"`
	Tombstoned []string    `json:"tombstoned"` // topics whose lookups leave it out
	Vitals     *api.Vitals `json:"vitals"`     // nil for a stock nsqd, or if it did not answer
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

// NodeList is all nodes, sorted by name.
type NodeList struct {
	Coverage
	*Page
	Nodes []NodeRow `json:"nodes"`
}

// NodeDetail is one node with its topics, channels and connections.
type NodeDetail struct {
	Coverage
	Known bool `json:"known"` // always true
	NodeRow
	Risk        NodeRisk     `json:"risk"` // what its failure does to its messages
	TopicRows   []TopicRow   `json:"topic_rows"`
	ChannelRows []ChannelRow `json:"channel_rows"`
	ClientRows  []ClientRow  `json:"client_rows"` // consumers, then producers
	Memory      *api.Memory  `json:"memory"`
}

// ClientRow is a connection, of a consumer or of a producer.
type ClientRow struct {
	Node        string `json:"node"`
	NodeAddress string `json:"node_address"` // of its HTTP API
	NodeZone    string `json:"node_zone"`
	NodeRegion  string `json:"node_region"`
	Topic       string `json:"topic"`   // that it consumes, or published to last
	Channel     string `json:"channel"` // empty for a producer
	Client
	Published int64         `json:"published"` // by a producer
	Connected time.Duration `json:"connected"` // for how long; depends on the clocks of both nodes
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
	Releases  map[string]string `json:"releases"`   // of nsqmesh, by the id of each member that answers
	Stock     []NodeRow         `json:"stock"`      // nsqds that registered with a member
	Raft      *api.Raft         `json:"raft"`       // null without raft
	RaftNodes []RaftNode        `json:"raft_nodes"` // each node's own view of the catalog group
	Journals  []api.Journal     `json:"journals"`   // of replicated topics, as their leaders report them
}

// LookupView lists the lookup addresses and the topics without a producer.
type LookupView struct {
	Coverage
	Lookupds []string      `json:"lookupds"` // HTTP addresses
	Inactive []InactiveRow `json:"inactive"` // known by name, on no node that is up and not tombstoned
}

// InactiveRow is a topic for which lookups return no producer.
type InactiveRow struct {
	Topic      string   `json:"topic"`
	Channels   []string `json:"channels"`
	Tombstoned []string `json:"tombstoned"` // nodes that have it and are hidden
	Away       []string `json:"away"`       // nodes that have it and do not answer
	Messages   int64    `json:"messages"`   // on those nodes when they were last seen
}

// RaftNode is a node's own view of the catalog group. Without an answer only its name, role and error are set.
type RaftNode struct {
	Node          string `json:"node"`
	Role          string `json:"role"`   // leader, voter, spare, none yet, or follower
	Leader        string `json:"leader"` // that it follows; empty for none
	Term          uint64 `json:"term"`
	CommitIndex   uint64 `json:"commit_index"`
	AppliedIndex  uint64 `json:"applied_index"`
	LastContactMs int64  `json:"last_contact_ms"`
	Snapshots     uint64 `json:"snapshots"`
	SnapshotAgeMs int64  `json:"snapshot_age_ms"`
	Error         string `json:"error"` // why the node's state is unknown
}
