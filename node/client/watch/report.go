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
	Token      string  `json:"token"`
	Snapshot   bool    `json:"snapshot"` // the complete state, not a delta
	Topics     []Topic `json:"topics"`
	Publishers []Node  `json:"publishers"` // nodes that accept publishes; nil if unchanged

	// Stock is set for a lookup without /watch. It may not know all nodes, so that a missing one means nothing.
	Stock bool `json:"-"`
}

// Topic says which nodes have a topic.
type Topic struct {
	Topic     string `json:"topic"`
	Deleted   bool   `json:"deleted"`
	Producers []Node `json:"producers"`
}

// Node is a node that clients can connect to.
type Node struct {
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`
	Zone             string `json:"topology_zone"`
	Region           string `json:"topology_region"`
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
