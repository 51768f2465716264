package admin

import (
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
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

// Counts holds the counters of a topic, a channel or a node, summed over nodes. Cumulative counters restart at 0 when a node starts.
type Counts struct {
	Depth    int64 `json:"depth"`      // waiting messages; for a topic, including those in its channels
	OnDisk   int64 `json:"on_disk"`    // the part of Depth that is on disk
	InFlight int64 `json:"in_flight"`  // sent to consumers and not answered
	Deferred int64 `json:"deferred"`   // waiting for their due time
	Messages int64 `json:"messages"`   // received since the start; a topic counts each once, not per channel
	Bytes    int64 `json:"bytes"`      // total size of their bodies; 0 for channels
	Requeues int64 `json:"requeues"`   // since the start
	Timeouts int64 `json:"timeouts"`   // since the start
	Clients  int64 `json:"clients"`    // consumers
	Ready    int64 `json:"ready"`      // the sum of the consumers' RDY counts
	Lost     Lost  `json:"lost"`       // messages that left without being finished, since the start
	Rates    Rates `json:"per_second"` // now
}

// Held returns the number of messages that are waiting, in flight or deferred.
func (c *Counts) Held() int64 { return c.Depth + c.InFlight + c.Deferred }

// LostForGood returns the number of messages that were dropped or emptied. Dead letters and filtered messages do not
// count.
func (c Counts) LostForGood() int64 { return c.Lost.Dropped() + c.Lost.Emptied }

// Lost counts messages that left a queue without being finished, by the reason. It is empty where there are none.
type Lost = api.Lost

// Rates holds rates per second. Out is calculated from the messages received and those remaining.
type Rates struct {
	In       Rate `json:"in"`
	Out      Rate `json:"out"`
	Requeues Rate `json:"requeues"`
	Timeouts Rate `json:"timeouts"`
}

// Latency is the time from publish to finish of one topic or channel. Percentiles is empty unless nodes measure them.
type Latency struct {
	Count       int64        `json:"count"`
	Percentiles []Percentile `json:"percentiles"`
}

// Percentile merges a percentile of several nodes: Value is their mean weighted by Count. Times are in nanoseconds.
type Percentile struct {
	Quantile float64 `json:"quantile"` // 0.99
	Value    float64 `json:"value"`
	Min      float64 `json:"min"`
	Max      float64 `json:"max"`
	Count    int64   `json:"count"`
}

// Queue holds the fields that topics and channels share, summed over nodes.
type Queue struct {
	Counts
	Nodes   []string `json:"nodes"`  // that have it, sorted; empty for one that is only known by name
	Paused  int      `json:"paused"` // on how many nodes
	Latency Latency  `json:"latency"`
	Stuck   string   `json:"stuck"` // the kind of Alert that says why its messages do not get through; empty if there is none
	Why     string   `json:"why"`   // human-readable explanation of Stuck
	Away    []string `json:"away"`  // nodes that have it and do not answer; the numbers include what only they had when they were last seen

	OldestMs int64  `json:"oldest_ms"` // approximate age of the first waiting message, for a topic in any of its channels; 0 if unknown
	Safety   Safety `json:"safety"`    // of the topic

	Replaced  int64 `json:"replaced"`  // messages that a later publish has replaced, since the start; a topic counts each once
	Cancelled int64 `json:"cancelled"` // messages that were cancelled, since the start; a topic counts each once
}

// TopicRow is a topic in a list.
type TopicRow struct {
	Name string `json:"name"`
	Queue
	TopicDepth  int64    `json:"topic_depth"`   // the part of Depth that waits in the topic itself, not in a channel
	TopicOnDisk int64    `json:"topic_on_disk"` // the part of TopicDepth that is on disk
	Backlog     int64    `json:"backlog"`       // messages that its slowest channel has yet to deliver
	Waiting     int64    `json:"waiting"`       // Depth, by the name that it has in commands too
	Channels    int      `json:"channels"`
	Tombstoned  []string `json:"tombstoned"` // nodes that lookups of it leave out
	Duplicates  int64    `json:"duplicates"` // publishes that dedupe has left out, since the start
	WithoutID   int64    `json:"without_id"` // publishes whose bodies lack the field of dedupe or replace, since the start

	OtherBodies  int64 `json:"duplicates_with_other_body"` // duplicates whose bodies differ from the stored one, since the start
	ForgottenIDs int64 `json:"forgotten_ids"`              // that dedupe-max-ids has pushed out within their window, since the start
	JobIDs       int64 `json:"job_ids"`                    // that replace has in memory now

	Refusals []PublishRefusal `json:"refusals"` // why publishes are refused, or were in the last minute; empty if none are

	Schedule *api.Schedule `json:"schedule"` // null unless its policy has schedule

	otherBodiesLately, forgottenIDsLately bool
	restoring                             bool
	unusedChannels                        []string // its channels, while no node has it
}

// ChannelRow is a channel in a list.
type ChannelRow struct {
	Topic string `json:"topic"`
	Name  string `json:"name"`
	Queue
	Zones  Zones     `json:"zones"`
	Growth Rate      `json:"growth"` // of the depth, per second, in the last five minutes
	Keys   *api.Keys `json:"keys"`   // null unless its policy names a key

	Throttled  string `json:"throttled"`  // the limit that holds waiting messages back on some node, such as max-rate=50/s; empty if none does
	Withheld   string `json:"withheld"`   // why some consumer gets fewer messages than its RDY allows, in words; empty if none does
	Postponed  int64  `json:"postponed"`  // deliveries that consumers have postponed, since the start
	Unfiltered int64  `json:"unfiltered"` // messages that passed the filter because their field is missing or cannot be compared, since the start

	ThrottledOn int  `json:"throttled_nodes"` // on how many nodes
	SharedLimit bool `json:"shared_limit"`    // several nodes divide the limit in Throttled among them, by demand

	rdyUnknown  bool // some node does not report its consumers' RDY counts
	hasFinished bool // consumers have finished a message since the start
	reach       channelReach
}

// Zones count deliveries by the distance of the consumer, on nodes that measure it.
type Zones struct {
	Zone   int64 `json:"zone"`
	Region int64 `json:"region"`
	Global int64 `json:"global"`
}

// OnNode is the part of a topic or channel on one node.
type OnNode struct {
	Node    string `json:"node"`
	Address string `json:"address"` // of its HTTP API, which nsqadmin uses as the node's name
	Zone    string `json:"zone"`
	Region  string `json:"region"`
	Counts
	TopicDepth int64         `json:"topic_depth"`       // topics only
	Channels   int           `json:"channels"`          // topics only
	Zones      Zones         `json:"zones"`             // channels only
	OldestMs   int64         `json:"oldest_ms"`         // channels only: approximate age of the first waiting message; 0 if unknown
	Relayed    []api.Relayed `json:"relayed,omitempty"` // channels only: messages from and to consumers of other nodes
	Paused     bool          `json:"paused"`
	Throttled  string        `json:"throttled"`  // channels only: max-rate, max-in-flight, key-rate or memory, if it holds this node's messages back
	Tombstoned bool          `json:"tombstoned"` // topics only
	Away       bool          `json:"away"`       // the node does not answer
	SeenMs     int64         `json:"seen_ms"`    // age of the numbers of a node that is away; -1 if there are none
	Latency    Latency       `json:"latency"`
}

// TopicList is all topics, sorted by name.
type TopicList struct {
	Coverage
	*Page
	Topics []TopicRow `json:"topics"`
}

// ChannelList is all channels, sorted by topic and name.
type ChannelList struct {
	Coverage
	*Page
	Channels []ChannelRow `json:"channels"`
}

// TopicDetail is one topic.
type TopicDetail struct {
	Coverage
	Known bool `json:"known"` // always true
	TopicRow
	ChannelRows []ChannelRow   `json:"channel_rows"`
	OnNodes     []OnNode       `json:"on_nodes"`
	KnownOnly   []string       `json:"known_only"`   // channels that are known by name and on no node
	Disk        *api.TopicDisk `json:"disk"`         // bytes on the nodes that answer; null if none reports them
	DiskWithout []string       `json:"disk_without"` // nodes with the topic that Disk does not include
	Policy      []HeldSetting  `json:"policy"`       // the effective settings
	RetryNote   string         `json:"retry_note"`   // about how long a failing message is retried, in words; may be empty
}

// ChannelDetail is one channel with its consumers.
type ChannelDetail struct {
	Coverage
	Known bool `json:"known"` // always true
	ChannelRow
	Policy     []HeldSetting `json:"policy"`     // the effective settings, of those that a policy for channels can have
	RetryNote  string        `json:"retry_note"` // about how long a failing message is retried, in words; may be empty
	OnNodes    []OnNode      `json:"on_nodes"`
	ClientRows []ClientRow   `json:"client_rows"`

	LongestKeys []Key         `json:"longest_keys"` // behind which most messages wait; empty unless the user may consume the channel
	Errors      []api.Failure `json:"errors"`       // the latest on all nodes, the newest first; empty unless the user may consume the channel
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

// Kind is the type of an action or event.
type Kind string

// The kinds of actions. Deletes and pauses propagate to the whole mesh from any node; each node that has the topic or channel is
// still called, to get its result.
const (
	CreateTopic    Kind = "create-topic"   // registers the name with lookups, and creates the topic on Nodes or else on one permanent node
	CreateChannel  Kind = "create-channel" // the same for a channel
	DeleteTopic    Kind = "delete-topic"   // everywhere, with its messages and channels; Nodes must be empty
	DeleteChannel  Kind = "delete-channel"
	PauseTopic     Kind = "pause-topic" // messages wait in the topic and reach no channel
	UnpauseTopic   Kind = "unpause-topic"
	PauseChannel   Kind = "pause-channel" // messages wait in the channel and reach no consumer
	UnpauseChannel Kind = "unpause-channel"
	EmptyTopic     Kind = "empty-topic"     // drops the messages in the topic queue, not those in its channels
	EmptyChannel   Kind = "empty-channel"   // drops waiting, in-flight and deferred messages
	Tombstone      Kind = "tombstone"       // hides Nodes from lookups of Topic for --tombstone-lifetime; Delete also deletes it there
	Untombstone    Kind = "untombstone"     // removes the tombstone
	Publish        Kind = "publish"         // Body to Topic on one of Nodes; Defer is optional
	Requeue        Kind = "requeue"         // requeues a channel's messages in flight on Nodes: IDs, or all of Client, or all
	Move           Kind = "move"            // the same, but to the end of topic To on the same node
	MoveWaiting    Kind = "move-waiting"    // moves waiting messages (IDs, or all) of a channel or topic to topic To on the same node
	DropWaiting    Kind = "drop-waiting"    // the same, but they are deleted; IDs may be in any state
	SendBack       Kind = "send-back"       // the same, but dead letters return to their original channels
	ReleaseMessage Kind = "release-message" // makes the messages IDs of a channel wait for a consumer, if they are deferred or in flight
	Retry          Kind = "retry"           // ends the delays of all messages of a channel that wait for a retry; those never delivered keep theirs
	CancelJob      Kind = "cancel-job"      // removes the job in the one message of IDs from all channels of a topic with replace
	RescheduleJob  Kind = "reschedule-job"  // makes that job due at Due in all channels, unless it has changed or runs
	Replay         Kind = "replay"          // moves a channel to position From in its topic's history, on all nodes
	SetPolicy      Kind = "set-policy"      // Policy replaces the mesh's policy for Pattern; durability, replicas and retention stay unless named
	ChangePolicy   Kind = "change-policy"   // changes the settings in Policy, removes those in Unset, and leaves the others
	DeletePolicy   Kind = "delete-policy"   // removes the mesh's policy for Pattern
	DrainNode      Kind = "drain"           // moves the messages of Nodes[0] to other nodes; the node forwards publishes and keeps running
	CancelDrain    Kind = "cancel-drain"    // cancels a drain; the node stores publishes again
	ForgetNode     Kind = "forget"          // removes Nodes[0], which is permanently gone, from the mesh
	Disconnect     Kind = "disconnect"      // closes Client's connection on Nodes[0]; its messages in flight return when they time out
)

// Action is an operation and its target. Nodes holds names or addresses; empty means all nodes that have the topic.
type Action struct {
	Kind    Kind          `json:"kind"`
	Topic   string        `json:"topic,omitempty"`
	Channel string        `json:"channel,omitempty"`
	Nodes   []string      `json:"nodes,omitempty"`
	Delete  bool          `json:"delete,omitempty"`
	Body    string        `json:"body,omitempty"` // UTF-8, or base64 with Base64
	Base64  bool          `json:"base64,omitempty"`
	Defer   time.Duration `json:"defer,omitempty"`
	Due     time.Time     `json:"due,omitzero"`
	IDs     []string      `json:"ids,omitempty"`
	To      string        `json:"to,omitempty"`
	From    string        `json:"from,omitempty"`    // start, end, a duration before now, a time, or the id of a message
	Client  string        `json:"client,omitempty"`  // remote address, as ClientRow has it
	Pattern string        `json:"pattern,omitempty"` // of a policy
	Policy  policy.Policy `json:"policy,omitempty"`  // value by setting
	Unset   []string      `json:"unset,omitempty"`   // names of settings to remove from a policy
	Name    string        `json:"name,omitempty"`    // in an event: a subject of another kind, such as a user, an option or a job

	Drain DrainOptions `json:"-"`

	asNsqadmin bool // a create puts a new topic on no node
}

// DrainOptions holds what only the command can choose for a drain.
type DrainOptions struct {
	Wait, Timeout string // durations; empty for those of the node
	Stop          bool   // the node ends once it is empty
}

// Result is the result of an action.
type Result struct {
	Action  Action       `json:"action"`
	OK      bool         `json:"ok"`      // on all nodes
	Summary string       `json:"summary"` // human-readable
	Nodes   []NodeResult `json:"nodes"`   // one per target node, including unreachable ones

	Plan   api.Plan          `json:"plan"`             // what the action takes away
	Policy *api.PolicyChange `json:"policy,omitempty"` // for an action on a policy: its settings before and after

	Key string `json:"-"` // for RecentResult
	Job string `json:"-"` // the whole id of the job that was cancelled or rescheduled
}

// NodeResult is the result on one node.
type NodeResult struct {
	Node    string  `json:"node"`
	Address string  `json:"address"`
	OK      bool    `json:"ok"`
	Text    string  `json:"text"` // human-readable
	TookMs  float64 `json:"took_ms"`

	Away     bool  `json:"away,omitempty"`     // the node is down, and was not called
	Lookups  bool  `json:"lookups,omitempty"`  // the call went to its lookups, which stand for the whole mesh
	Messages int64 `json:"messages,omitempty"` // that were requeued, released, retried, moved, dropped or replayed there

	stock   bool // the node is a stock nsqd
	err     error
	note    string // for the plan
	job     string // its id
	skipped int64  // by a replay
	dropped api.Dropped
	policy  *api.PolicyChange
	answer  string // of its route, for Answer
}

// AuditEntry is an action performed through a node, or an event.
type AuditEntry struct {
	When   time.Time `json:"when"` // by the clock of that node
	Who    string    `json:"who"`  // the user; empty if no login is required
	From   string    `json:"from"` // the address of the request
	Via    string    `json:"via"`  // the node
	Action Action    `json:"action"`
	Result Result    `json:"result"`

	Through string `json:"through,omitempty"` // empty for the admin UI and its API, else HTTP and the user agent
	Rollout string `json:"rollout,omitempty"` // the same for all steps of one apply
}

// Kinds that describe an event on Nodes[0] rather than a user's action.
const (
	Joined   Kind = "joined"
	Started  Kind = "started"
	Crashed  Kind = "crashed" // and started again
	Stopped  Kind = "stopped"
	Died     Kind = "died"
	Upgraded Kind = "upgraded"
	Drained  Kind = "drained" // and left the mesh

	HistoryRemoved Kind = "history-removed" // of Topic, because the disk was nearly full
)

// Audit lists the actions taken through all nodes, the latest first.
type Audit struct {
	Coverage
	Entries []AuditEntry `json:"entries"`
	Events  []AuditEntry `json:"events"` // node events, and changes made through the HTTP APIs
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

// Span is the length of a history.
type Span string

// The spans that nodes keep, with 360 and 288 values.
const (
	Hour Span = "hour" // a value each 10 s
	Day  Span = "day"  // a value each 5 min: the highest depth, in flight and latency, the mean of rates
)

// Of names the subject of a history: a channel, a topic or, without names, everything; on one node or on all.
type Of struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"`
	Node    string `json:"node"`
}

// History holds past values.
type History struct {
	Coverage
	Series []Series `json:"series"` // one per requested subject, in the same order
}

// Series is the history of one subject. All lists have the same length, oldest value first; unknown values are NaN.
type Series struct {
	Of
	Step     time.Duration   `json:"step"` // from one value to the next, in ns
	End      time.Time       `json:"end"`  // of the last one, by the clock of the node that answers
	Depth    Values          `json:"depth"`
	InFlight Values          `json:"in_flight"`
	In       Values          `json:"in"` // per second, as are the next four; unknown where a crash has lost the samples of a node
	Out      Values          `json:"out"`
	Requeues Values          `json:"requeues"`
	Timeouts Values          `json:"timeouts"`
	Lost     Values          `json:"lost"`    // expired, overflowed or discarded
	Gaps     []Gap           `json:"gaps"`    // periods in which a node was down or did not answer; its last depth is used for them
	Latency  []LatencySeries `json:"latency"` // of each quantile that is measured; empty for all topics together

	incomplete []int // the values for which a crash has lost the samples of a node, in steps before End
}

// Gap is a period without data from a node.
type Gap struct {
	Node string    `json:"node"`
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// LatencySeries is the history of one quantile in ns, the highest of all nodes.
type LatencySeries struct {
	Quantile float64 `json:"quantile"`
	Values   Values  `json:"values"`
}

// Values are numbers; NaN is null in JSON.
type Values []float64

// MarshalJSON writes null for NaN and infinities.
func (v Values) MarshalJSON() ([]byte, error) {
	b := []byte{'['}
	for i, x := range v {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendNumber(b, x)
	}
	return append(b, ']'), nil
}

// PolicyList lists all policies, the most general first, and the settings that they can have.
type PolicyList struct {
	Coverage
	Rules     []PolicyRule       `json:"rules"`
	Settings  []PolicySetting    `json:"settings"`
	Inherited []InheritedSetting `json:"inherited"` // by dead-letter topics, which are as safe as their sources
}

// PolicyRule is the policy for the topics that match a name or pattern.
type PolicyRule struct {
	Pattern string        `json:"pattern"`
	Source  string        `json:"source"` // mesh, or file: the config file of a node
	Policy  policy.Policy `json:"policy"` // value by setting
	Nodes   []string      `json:"nodes"`  // nodes with this policy; empty means all
	Topics  int           `json:"topics"` // number of topics that match now

	RetryNote string `json:"retry_note"` // about how long a failing message is retried, in words; may be empty
}

// InheritedSetting is a durability or a number of replicas that a dead-letter topic has because its sources have it.
type InheritedSetting = policy.Inherited

// PolicySetting describes a setting that a policy can have.
type PolicySetting struct {
	Name string `json:"name"`
	Form string `json:"form"` // human-readable syntax of its value
	Help string `json:"help"`

	ForChannels bool `json:"for_channels"` // a pattern TOPIC:CHANNEL may have it

	Choices []string `json:"choices,omitempty"` // all possible values, where they are few
	Group   string   `json:"group,omitempty"`   // title of the settings that have the same purpose
}

// HeldSetting is a setting in force for a topic, and the policy that it comes from.
type HeldSetting struct {
	Setting string   `json:"setting"`
	Value   string   `json:"value"`
	Pattern string   `json:"pattern"`
	Source  string   `json:"source"` // mesh, or file: the config file of a node
	Nodes   []string `json:"nodes"`  // where it applies; empty means everywhere

	Inherited bool `json:"inherited"` // a dead-letter topic has it because the topics of Pattern send their dead letters there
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
