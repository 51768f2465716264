package watch

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
)

// errReport is returned for a response that is not in the format of /watch.
var errReport = errors.New("not an answer to a watch")

// Report is one answer of a lookup.
type Report struct {
	// Token names the lookup's state, from which the Watcher resumes. It is empty if Stock is set.
	Token string `json:"token"`

	// Snapshot is set if the report has the complete state, and not only the changes.
	Snapshot bool `json:"snapshot"`

	// Topics may also hold the topics of other watchers. Use Find to get one.
	Topics []Topic `json:"topics"`

	// Publishers lists the nodes that accept publishes. It is nil if the report says nothing about them.
	Publishers []Node `json:"publishers"`

	// Stopping is set if the lookup lists its node's external address in the place of other nodes, and
	// that node is stopping. Further reports come from another lookup, if there is one, and may lack that
	// address. A consumer keeps its connection there, because the node waits for its running jobs.
	Stopping bool `json:"stopping,omitempty"`

	// Stock is set for a lookup without /watch. It may not know all nodes, so that a missing one means nothing.
	Stock bool `json:"-"`
}

// Topic says which nodes have a topic.
type Topic struct {
	Topic string `json:"topic"`

	// Deleted is set if the topic no longer exists. A consumer should not subscribe again, because
	// that would create it.
	Deleted bool `json:"deleted"`

	// Producers lists all nodes that a consumer of the topic should connect to.
	Producers []Node `json:"producers"`
}

// Node is a node that clients can connect to.
type Node struct {
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`

	// Zone and Region are the node's --topology-zone and --topology-region, which may be empty.
	Zone   string `json:"topology_zone"`
	Region string `json:"topology_region"`
}

// Address returns the TCP address of the node.
func (n *Node) Address() string {
	return net.JoinHostPort(n.BroadcastAddress, strconv.Itoa(n.TCPPort))
}

func parseReport(text []byte) (*Report, error) {
	r := new(Report)
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%w: %w", errReport, err)
	}
	if r.Token == "" {
		return nil, errReport
	}
	return r, nil
}

// Find returns the current state of a topic, or nil if the report is a delta that does not mention it.
func (r *Report) Find(name string) *Topic {
	for i := range r.Topics {
		if r.Topics[i].Topic == name {
			return &r.Topics[i]
		}
	}
	if r.Snapshot {
		return &Topic{Topic: name}
	}
	return nil
}
