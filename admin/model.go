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

// Text formats a known rate with one decimal, or with as many as a slow one needs to differ from 0.
func (r Rate) Text() string {
	switch size := math.Abs(float64(r)); {
	case size == 0:
		return "0.0" // also for -0
	case size < 0.1:
		return strconv.FormatFloat(float64(r), 'g', 2, 64)
	}
	return strconv.FormatFloat(float64(r), 'f', 1, 64)
}

// appendNumber appends x as JSON, or null if JSON cannot express it. It rounds to two decimals, and to
// four where that would turn the rate of a slow queue into 0 or -0.
func appendNumber(b []byte, x float64) []byte {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return append(b, "null"...)
	}
	scale := 100.0
	if math.Abs(x) < 0.1 {
		scale = 10_000
	}
	return strconv.AppendFloat(b, math.Round(x*scale)/scale, 'f', -1, 64)
}

// UnknownRate is the rate before there are two samples to compare.
var UnknownRate = Rate(math.NaN())

// Coverage says which nodes an answer includes, and what they could not count.
type Coverage struct {
	// At is when the answers were collected, by this node's clock.
	At time.Time `json:"at"`

	// TookMs is the response time of the slowest node, summed over rounds of requests.
	TookMs float64 `json:"took_ms"`

	// Asked counts the nodes that should have answered. Members that have left do not count.
	Asked int `json:"asked"`

	// Missing lists those that did not answer, sorted by name.
	Missing []Missing `json:"missing"`

	// Uncounted lists the stores whose messages the answer's numbers may lack.
	Uncounted api.UncountedStores `json:"uncounted,omitempty"`

	// Limited is set if the user may see only some topics, and the answer has only those.
	Limited bool `json:"limited,omitempty"`
}

// Missing is a node that an answer does not include.
type Missing struct {
	Node string `json:"node"`

	// Address is that of its HTTP API, or empty if it is not known.
	Address string `json:"address"`

	// Reason says in words why the node is missing.
	Reason string `json:"reason"`

	// SeenMs is the age of its last known numbers, which the answer uses instead. It is 0 if there are
	// none.
	SeenMs int64 `json:"seen_ms"`

	// Forbidden is set if the node demands a token, or more rights.
	Forbidden bool `json:"forbidden,omitempty"`

	// IdleSidecar is set for a dead sidecar that held nothing when it was last seen.
	IdleSidecar bool `json:"idle_sidecar,omitempty"`
}

// Totals holds the sums for the whole mesh. Its depth leaves out the results that topics keep.
type Totals struct {
	Counts

	// Results counts the results that topics keep.
	Results int64 `json:"-"`

	Topics   int `json:"topics"`
	Channels int `json:"channels"`

	// Nodes counts the members that have not left, and the registered stock nsqds.
	Nodes int `json:"nodes"`

	// Answering counts the nodes that answered.
	Answering int `json:"answering"`

	// Paused counts the topics and channels that are paused on some node.
	Paused int `json:"paused"`
}

// Overview summarizes the mesh, beginning with its alerts.
type Overview struct {
	Coverage
	Totals

	// Alerts has the most severe first.
	Alerts []Alert `json:"alerts"`

	// Hazards lists what fails `nsqmesh mesh --check --strict` beyond the plain check. Beside those of alerts, its
	// kinds are joining, unseen, open-replicas and weaker. It is empty for a user who sees only some topics.
	Hazards []Alert `json:"hazards"`

	// Deepest has up to ten channels with the highest depth.
	Deepest []ChannelRow `json:"deepest"`

	// Busiest has up to ten topics with the highest publish rate.
	Busiest []TopicRow `json:"busiest"`

	NodeRows []NodeRow `json:"node_rows"`

	// Notes describes risks and incidents that raise no alert, such as a home without a replica, a
	// recent crash or a consumer that is locked out.
	Notes []string `json:"notes,omitempty"`
}

// Alert is a problem that needs an operator's attention.
type Alert struct {
	// Grave is set for a critical problem, which fails `nsqmesh status`, and not for a warning.
	Grave bool `json:"grave"`

	// Kind is raft, isolated, node, link, sidecar, unchecked, config, setting, clash, ids, drain,
	// disk, volume, slow-disk, memory, clock, health, replicas, safety, security or release. For channels and topics it
	// may also be restoring, home, refusing, handover, tick, unreachable, ready, failing, unfinished,
	// keys, behind, throttled, paused, lost, filter, shared-ids, short-window, timeouts, dead-letters,
	// depth or consumers.
	Kind string `json:"kind"`

	Topic   string `json:"topic"`
	Channel string `json:"channel"`
	Node    string `json:"node"`

	// Text describes the problem in words.
	Text string `json:"text"`

	// Next says in words what to do about it.
	Next string `json:"next"`

	// Refuses is the reason why some node refuses every publish to the topic now. It is empty if none
	// does.
	Refuses api.Reason `json:"refuses"`

	// urgency orders the alerts of one kind, the highest first. It is a topic's depth, or the depth
	// that a channel is expected to have in an hour.
	urgency float64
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

	// Total counts the messages in that state on the queried nodes.
	Total int64 `json:"total"`

	// Hidden is the part of Total that is on disk, and is not read.
	Hidden int64 `json:"hidden"`
}

// Message is one message. A long body is cut to the first 64 KiB.
type Message struct {
	Node      string    `json:"node"`
	ID        string    `json:"id"`
	Timestamp time.Time `json:"timestamp"`
	Attempts  int       `json:"attempts"`

	// Size is that of the whole body, in bytes.
	Size int `json:"size"`

	// Body is base64 in JSON.
	Body []byte `json:"body"`

	// Cut is set if Body has only the beginning.
	Cut bool `json:"cut"`

	// Client names the connection that has a message in flight.
	Client string `json:"client"`

	// Left is the time until a message in flight times out, or a deferred one is due, in nanoseconds.
	Left time.Duration `json:"left"`

	// Letter is null unless it is a dead letter whose origin is known.
	Letter *api.Letter `json:"dead_letter"`
}
