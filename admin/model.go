package admin

import (
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Rate is a number per second, NaN (null in JSON) while it is unknown.
type Rate float64

// MarshalJSON writes null for NaN and infinities.
func (r Rate) MarshalJSON() ([]byte, error) { return appendNumber(nil, float64(r)), nil }

// UnmarshalJSON reads null as UnknownRate.
func (r *Rate) UnmarshalJSON(text []byte) error {
	*r = UnknownRate
	return json.Unmarshal(text, (*float64)(r))
}

// appendNumber appends x as JSON, rounded to two decimals, or null if JSON cannot express it.
func appendNumber(b []byte, x float64) []byte {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return append(b, "null"...)
	}
	return strconv.AppendFloat(b, math.Round(x*100)/100, 'f', -1, 64)
}

// UnknownRate is the rate before there are two samples to compare.
var UnknownRate = Rate(math.NaN())

// Coverage says which nodes an answer includes.
type Coverage struct {
	At      time.Time `json:"at"`      // by this node's clock
	TookMs  float64   `json:"took_ms"` // response time of the slowest node, summed over rounds of requests
	Asked   int       `json:"asked"`
	Missing []Missing `json:"missing"` // sorted by name; empty if all answered

	Limited bool `json:"limited,omitempty"` // the user may see only some topics, and the answer has only those
}

// Missing is a node that an answer does not include.
type Missing struct {
	Node    string `json:"node"`
	Address string `json:"address"` // of its HTTP API; empty if not known
	Reason  string `json:"reason"`  // human-readable
	SeenMs  int64  `json:"seen_ms"` // age of its numbers in the answer; 0 if there are none

	Forbidden   bool `json:"forbidden,omitempty"`    // it wants a token, or more rights
	IdleSidecar bool `json:"idle_sidecar,omitempty"` // a dead sidecar that held nothing when it was last seen
}

// Totals holds the sums for the whole mesh.
type Totals struct {
	Counts
	Topics    int `json:"topics"`
	Channels  int `json:"channels"`
	Nodes     int `json:"nodes"`     // expected nodes: members that have not left, and registered stock nsqds
	Answering int `json:"answering"` // nodes that answered
	Paused    int `json:"paused"`    // topics and channels
}

// Overview summarizes the mesh, beginning with its alerts.
type Overview struct {
	Coverage
	Totals
	Alerts   []Alert      `json:"alerts"`  // most severe first
	Deepest  []ChannelRow `json:"deepest"` // up to ten channels with the highest depth
	Busiest  []TopicRow   `json:"busiest"` // up to ten topics with the highest publish rate
	NodeRows []NodeRow    `json:"node_rows"`
	Notes    []string     `json:"notes,omitempty"` // risks that a policy accepts, such as a home without a replica
}

// Alert is a problem that needs an operator's attention.
type Alert struct {
	Grave   bool   `json:"grave"`
	Kind    string `json:"kind"` // raft, isolated, node, link, sidecar, unchecked, config, setting, clash, ids, drain, disk, clock, health, replicas, safety, security, release; of channels and topics: restoring, home, refusing, handover, tick, unreachable, ready, failing, unfinished, keys, behind, throttled, paused, lost, filter, timeouts, dead-letters, depth, consumers
	Topic   string `json:"topic"`
	Channel string `json:"channel"`
	Node    string `json:"node"`
	Text    string `json:"text"` // human-readable
	Next    string `json:"next"` // what to do about it, human-readable

	Refuses api.Reason `json:"refuses"` // why the topic refuses every publish now, on some node; empty if it does not

	urgency float64 // orders alerts of the same kind
}

// Counter is the number of messages that channels received since their nodes started. A message counts once per channel.
type Counter struct {
	Coverage
	Messages int64 `json:"messages"`
	Rate     Rate  `json:"per_second"`
}

// State says whether a message is waiting, in flight or deferred.
type State string

// The states that Peek accepts.
const (
	Waiting  State = "waiting"
	InFlight State = "in_flight"
	Deferred State = "deferred"
)

// Peek lists messages of a channel or, without one, of the topic queue. They are not consumed.
type Peek struct {
	Coverage
	Topic    string    `json:"topic"`
	Channel  string    `json:"channel"`
	State    State     `json:"state"`
	Messages []Message `json:"messages"`
	Total    int64     `json:"total"`  // messages in that state on the queried nodes
	Hidden   int64     `json:"hidden"` // those of them on disk, which are not read
}

// Message is one message. A long body is cut to the first 64 KiB.
type Message struct {
	Node      string        `json:"node"`
	ID        string        `json:"id"`
	Timestamp time.Time     `json:"timestamp"`
	Attempts  int           `json:"attempts"`
	Size      int           `json:"size"`
	Body      []byte        `json:"body"` // base64 in JSON
	Cut       bool          `json:"cut"`
	Client    string        `json:"client"`      // in flight: to which connection
	Left      time.Duration `json:"left"`        // in flight: until it times out; deferred: until it is due
	Letter    *api.Letter   `json:"dead_letter"` // null unless it is a dead letter whose origin is known
}
