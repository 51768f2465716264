package api

import (
	"cmp"
	"fmt"
	"time"
)

// Info is the answer of an nsqd's /info.
type Info struct {
	Version                string        `json:"version"`
	BroadcastAddress       string        `json:"broadcast_address"`
	Hostname               string        `json:"hostname"`
	HTTPPort               int           `json:"http_port"` // 0 without HTTP, -1 on a Unix socket
	TCPPort                int           `json:"tcp_port"`
	StartTime              int64         `json:"start_time"` // Unix seconds
	MaxHeartbeatInterval   time.Duration `json:"max_heartbeat_interval"`
	MaxOutputBufferSize    int64         `json:"max_output_buffer_size"`
	MaxOutputBufferTimeout time.Duration `json:"max_output_buffer_timeout"`
	MaxDeflateLevel        int           `json:"max_deflate_level"`
	Zone                   string        `json:"topology_zone"`
	Region                 string        `json:"topology_region"`
	Draining               bool          `json:"draining,omitempty"`
}

// Stats is the answer of /stats with format=json.
type Stats struct {
	Version   string   `json:"version"`
	Health    string   `json:"health"`     // OK, or NOK and the error
	StartTime int64    `json:"start_time"` // Unix seconds
	Topics    []Topic  `json:"topics"`     // null if the topic that was asked for does not exist
	Memory    *Memory  `json:"memory,omitempty"`
	Producers []Client `json:"producers"` // connections that have published; null if there are none

	// Set for requests with since=CURSOR. If Since is empty, Topics lists all topics; otherwise only those that changed since that
	// cursor.
	Cursor  string   `json:"cursor,omitempty"` // for the next request
	Since   string   `json:"since,omitempty"`
	Deleted []string `json:"deleted,omitempty"`
}

// Topic is a topic in /stats. Its depth does not include its channels.
type Topic struct {
	Name         string    `json:"topic_name"`
	Channels     []Channel `json:"channels"`
	Depth        int64     `json:"depth"`
	BackendDepth int64     `json:"backend_depth"` // how many of them are on disk
	MessageCount int64     `json:"message_count"` // published since the node started
	MessageBytes int64     `json:"message_bytes"`
	Refused      int64     `json:"refused_publishes,omitempty"` // by max-depth or max-bytes
	Lost         Lost      `json:"lost,omitzero"`               // messages that no channel got
	Duplicates   int64     `json:"duplicates,omitempty"`        // publishes that dedupe has left out
	WithoutID    int64     `json:"without_id,omitempty"`        // publishes whose bodies lack the field of dedupe or replace
	LessSafe     int64     `json:"less_safe,omitempty"`         // messages here and in channels that are yet to get a raised durability or replicas
	Volatile     int64     `json:"volatile,omitempty"`          // messages here and in channels that a crash would lose
	Replicated   int64     `json:"replicated,omitempty"`        // the part of Depth that other nodes have copies of
	Oldest       int64     `json:"oldest,omitempty"`            // approximate publish time of the first message of Depth, in Unix nanoseconds
	Paused       bool      `json:"paused"`
	Latency      Latency   `json:"e2e_processing_latency"`

	OtherBodies         int64 `json:"duplicates_with_other_body,omitempty"`        // duplicates whose bodies differ from the stored one
	OtherBodiesLately   bool  `json:"duplicates_with_other_body_lately,omitempty"` // there was one in the last ten minutes
	RememberedIDs       int64 `json:"remembered_ids,omitempty"`                    // that dedupe has in memory now
	ForgottenIDs        int64 `json:"forgotten_ids,omitempty"`                     // that dedupe-max-ids has pushed out within their window
	ForgottenIDsLately  bool  `json:"forgotten_ids_lately,omitempty"`              // there was one in the last ten minutes
	RefusedWithoutField int64 `json:"refused_without_field,omitempty"`             // publishes that require-fields has refused

	MissingFields map[string]string `json:"missing_fields,omitempty"` // those of key, dedupe and replace that all bodies of the last ten minutes have lacked, by setting

	ReplacedCount  int64 `json:"replaced_count,omitempty"`  // unfinished messages that a later publish has replaced
	CancelledCount int64 `json:"cancelled_count,omitempty"` // unfinished messages that were cancelled
	JobIDs         int64 `json:"job_ids,omitempty"`         // that replace has in memory now

	Restoring bool `json:"restoring,omitempty"` // it is closed to clients until a restore has made it whole

	Move *Move `json:"move,omitempty"` // of its stored messages to another journal
}

// Move is the progress of moving a topic's stored messages to another journal.
type Move struct {
	Remaining int64  `json:"remaining"`          // messages that are yet to be copied
	Obstacle  string `json:"obstacle,omitempty"` // why the move waits
	NoRoom    bool   `json:"no_room,omitempty"`  // the obstacle is that the copy does not fit on a disk
}

// Plus returns the combined progress of two moves, either of which may be nil. Lack of disk space wins as the obstacle.
func (m *Move) Plus(other *Move) *Move {
	if m == nil || other == nil {
		return cmp.Or(m, other)
	}
	if other.NoRoom {
		m, other = other, m
	}
	return &Move{m.Remaining + other.Remaining, cmp.Or(m.Obstacle, other.Obstacle), m.NoRoom}
}

// String describes the progress of moving a topic's stored messages to another journal, or what holds it up.
func (m *Move) String() string {
	if m.Remaining > 0 && !m.NoRoom {
		return fmt.Sprintf("%d messages remain to be copied", m.Remaining)
	}
	return cmp.Or(m.Obstacle, "waiting for the new journal")
}

// Channel is a channel in /stats.
type Channel struct {
	Name             string    `json:"channel_name"`
	Depth            int64     `json:"depth"`
	BackendDepth     int64     `json:"backend_depth"`
	InFlight         int64     `json:"in_flight_count"`
	Deferred         int64     `json:"deferred_count"`
	MessageCount     int64     `json:"message_count"`
	ZoneLocalCount   int64     `json:"zone_local_msg_count,omitempty"`
	RegionLocalCount int64     `json:"region_local_msg_count,omitempty"`
	GlobalCount      int64     `json:"global_msg_count,omitempty"`
	FinishCount      int64     `json:"finish_count,omitempty"` // messages of this node that consumers have finished, here or through the relay
	RequeueCount     int64     `json:"requeue_count"`
	TimeoutCount     int64     `json:"timeout_count"`
	PostponeCount    int64     `json:"postpone_count,omitempty"` // deliveries that consumers have postponed; they are no requeues
	Lost             Lost      `json:"lost,omitzero"`
	MovedCount       int64     `json:"moved_count,omitempty"` // sent to another node or topic
	HandedOver       int64     `json:"handed_over,omitempty"` // unfinished messages that left with a journal, minus those that came with one
	ReadyCount       int64     `json:"ready_count,omitempty"` // the sum of the consumers' RDY
	Oldest           int64     `json:"oldest,omitempty"`      // approximate publish time of the first waiting message, in Unix nanoseconds
	Replicated       int64     `json:"replicated,omitempty"`  // messages waiting, in flight or deferred that other nodes have copies of
	Throttled        string    `json:"throttled,omitempty"`   // the setting that holds waiting messages back: max-rate, max-in-flight or key-rate; or memory
	Withheld         string    `json:"withheld,omitempty"`    // why some consumer gets fewer messages than its RDY allows, in words
	Unfiltered       int64     `json:"unfiltered,omitempty"`  // messages that passed the filter because their field is missing or cannot be compared
	Keys             *Keys     `json:"keys,omitempty"`        // if its policy names a key
	Relayed          []Relayed `json:"relayed,omitempty"`
	ClientCount      int64     `json:"client_count"`
	Clients          []Client  `json:"clients"` // null without include_clients
	Paused           bool      `json:"paused"`
	Latency          Latency   `json:"e2e_processing_latency"`

	ReplacedCount  int64 `json:"replaced_count,omitempty"`  // messages that a later publish has replaced before a consumer finished them
	CancelledCount int64 `json:"cancelled_count,omitempty"` // messages that were cancelled before a consumer finished them
}

// Finished returns the number of finished messages: those received that are not held, lost, moved, handed over, replaced
// or cancelled.
func (c *Channel) Finished() int64 {
	return c.MessageCount - c.Depth - c.InFlight - c.Deferred - c.Lost.Total() - c.MovedCount - c.HandedOver - c.ReplacedCount - c.CancelledCount
}

// Lost counts messages that left a queue without being finished, since the node started.
type Lost struct {
	Expired      int64 `json:"expired,omitempty"`       // older than message-ttl
	Overflowed   int64 `json:"overflowed,omitempty"`    // the queue was full: by max-depth with drop-oldest, or an ephemeral one
	Discarded    int64 `json:"discarded,omitempty"`     // rejected or after max-attempts, without a dead-letter topic
	DeadLettered int64 `json:"dead_lettered,omitempty"` // rejected or after max-attempts, to the dead-letter topic
	Emptied      int64 `json:"emptied,omitempty"`       // by a user
	Filtered     int64 `json:"filtered,omitempty"`      // left out by the channel's filter
}

// Dropped returns the number of messages that expired, overflowed or were discarded.
func (l Lost) Dropped() int64 { return l.Expired + l.Overflowed + l.Discarded }

// Total returns the sum over all reasons.
func (l Lost) Total() int64 { return l.Dropped() + l.DeadLettered + l.Emptied + l.Filtered }

// Add adds the counts of m to l.
func (l *Lost) Add(m Lost) {
	l.Expired += m.Expired
	l.Overflowed += m.Overflowed
	l.Discarded += m.Discarded
	l.DeadLettered += m.DeadLettered
	l.Emptied += m.Emptied
	l.Filtered += m.Filtered
}

// Relayed counts the messages that a channel received from another node for local consumers, and sent to that node for its
// consumers.
type Relayed struct {
	Node     string `json:"node"`
	Received int64  `json:"received"`
	Sent     int64  `json:"sent"`
}

// Latency says how long messages took from being published to being finished.
type Latency struct {
	Count       int          `json:"count"`
	Percentiles []Percentile `json:"percentiles"` // null if none are configured
}

// Percentile is a quantile of latencies, in nanoseconds.
type Percentile struct {
	Quantile float64 `json:"quantile"`
	Value    float64 `json:"value"`
}

// Client is a connection in /stats, of a consumer or of a publisher.
type Client struct {
	ClientID        string     `json:"client_id"`
	Hostname        string     `json:"hostname"`
	Version         string     `json:"version"` // of the protocol
	RemoteAddress   string     `json:"remote_address"`
	State           int        `json:"state"` // 0 before SUB, 3 subscribed, 4 closing
	ReadyCount      int64      `json:"ready_count"`
	InFlight        int64      `json:"in_flight_count"`
	MessageCount    int64      `json:"message_count"`
	FinishCount     int64      `json:"finish_count"`
	RequeueCount    int64      `json:"requeue_count"`
	Connected       int64      `json:"connect_ts"` // Unix seconds
	SampleRate      int        `json:"sample_rate"`
	Deflate         bool       `json:"deflate"`
	Snappy          bool       `json:"snappy"`
	UserAgent       string     `json:"user_agent"`
	Authed          bool       `json:"authed,omitempty"`
	AuthIdentity    string     `json:"auth_identity,omitempty"`
	AuthIdentityURL string     `json:"auth_identity_url,omitempty"`
	Zone            string     `json:"topology_zone"`
	Region          string     `json:"topology_region"`
	PubCounts       []PubCount `json:"pub_counts,omitempty"` // at most one, as in stock NSQ
	TLS             bool       `json:"tls"`
	CipherSuite     string     `json:"tls_cipher_suite"`
	TLSVersion      string     `json:"tls_version"`
	ALPN            string     `json:"tls_negotiated_protocol"`
	ALPNIsMutual    bool       `json:"tls_negotiated_protocol_is_mutual"`

	Withheld string `json:"withheld,omitempty"` // why it gets fewer messages than its RDY allows, in words; not in NSQ
}

// PubCount is the number of messages that a connection has published to a topic.
type PubCount struct {
	Topic string `json:"topic"`
	Count uint64 `json:"count"`
}

// Memory is the state of Go's memory in /stats. GC pauses are percentiles of the last 256.
type Memory struct {
	HeapObjects       uint64 `json:"heap_objects"`
	HeapIdleBytes     uint64 `json:"heap_idle_bytes"`
	HeapInUseBytes    uint64 `json:"heap_in_use_bytes"`
	HeapReleasedBytes uint64 `json:"heap_released_bytes"`
	GCPauseUsec100    uint64 `json:"gc_pause_usec_100"`
	GCPauseUsec99     uint64 `json:"gc_pause_usec_99"`
	GCPauseUsec95     uint64 `json:"gc_pause_usec_95"`
	NextGCBytes       uint64 `json:"next_gc_bytes"`
	GCTotalRuns       uint32 `json:"gc_total_runs"`
}

// Vitals is the answer of /vitals: the state of the process and its disk.
type Vitals struct {
	Product     string `json:"product"` // the release of nsqmesh
	Connections int    `json:"connections"`
	DiskFree    int64  `json:"disk_free"` // bytes; -1 if unknown
	DiskTotal   int64  `json:"disk_total"`
	History     int64  `json:"history_bytes"`
	StartTime   int64  `json:"start_time"` // Unix seconds
	UptimeMs    int64  `json:"uptime_ms"`
	HeapBytes   uint64 `json:"heap_bytes"`
	SystemBytes uint64 `json:"system_bytes"`
	Goroutines  uint64 `json:"goroutines"`
	Drain       *Drain `json:"drain"` // null unless the node is being drained

	ChecksOrigins bool `json:"checks_origins,omitempty"` // moving, dropping and sending back heed the parameter origin
	TailLooks     bool `json:"tail_looks,omitempty"`     // the channel of a tail command takes no messages away

	StuckJournals int `json:"stuck_journals,omitempty"` // replicated journals without a majority, as far as this node knows
	MissingCopies int `json:"missing_copies,omitempty"` // of the replicated journals that this node leads

	Refusing *Refusing `json:"refusing,omitempty"`

	Exposure string `json:"exposure,omitempty"` // why anybody can read the messages of a node that checks its clients

	ReloadFails bool   `json:"reload_fails,omitempty"` // the node follows its config file, and cannot read it now
	Links       *Links `json:"links,omitempty"`        // absent without a mesh

	MemoryBudget *MemoryBudget `json:"memory_budget,omitempty"` // absent if the node knows no limit of its memory
}

// MemoryBudget describes the memory that all queues of a node share. Sizes are in bytes.
type MemoryBudget struct {
	Limit  int64 `json:"limit"`  // of the whole node
	Budget int64 `json:"budget"` // beyond it, messages overflow to disk
	Used   int64 `json:"used"`   // may exceed the budget by a reserve for messages in flight

	// What the lack of memory has caused within the last minute.
	Slows   bool `json:"slows,omitempty"`   // consumers had to wait for messages
	Refuses bool `json:"refuses,omitempty"` // deferred publishes, or new ids of replace, were refused
	Drops   bool `json:"drops,omitempty"`   // an ephemeral topic or channel overflowed
}

// Links describes the connections of a node to other members.
type Links struct {
	Failing []string `json:"failing,omitempty"`  // ids of the live members that it fails to connect to
	NoSeeds bool     `json:"no_seeds,omitempty"` // it could not find its mesh after losing its disk

	Addresses map[string]string `json:"addresses,omitempty"` // at which it dials the members in failing, by id

	RefusedBy   string `json:"refused_by,omitempty"`   // a seed that does not let it join, with the reason
	LostAddress string `json:"lost_address,omitempty"` // the IP that it advertises, if its host no longer has that
}

// Refusing says which publishes a node refuses. Vitals points to it, so that programs can go on comparing those with ==.
type Refusing struct {
	Topics []TopicRefusal `json:"topics,omitempty"`  // only with refusals=true
	ByDisk []string       `json:"by_disk,omitempty"` // the largest topics that are refused because the disk is nearly full
}

// Refused returns which publishes the node refuses, or the zero value if it has not said. v may be nil.
func (v *Vitals) Refused() Refusing {
	if v == nil || v.Refusing == nil {
		return Refusing{}
	}
	return *v.Refusing
}

// Drain is the answer of /drain: the progress of draining the node.
type Drain struct {
	State    string           `json:"state"` // serving, waiting, moving, drained or failed
	ForMs    int64            `json:"for_ms"`
	Stay     bool             `json:"stay"` // the node keeps running after the drain
	Waiting  int64            `json:"waiting"`
	InFlight int64            `json:"in_flight"`
	Deferred int64            `json:"deferred"`
	Moved    int64            `json:"moved"`    // to other nodes, which have stored them
	MovedTo  map[string]int64 `json:"moved_to"` // of these, by name of the node
	Dropped  int64            `json:"dropped"`  // of ephemeral topics and channels, which are not moved
	Error    string           `json:"error"`    // why it failed, or the latest error while it continues

	Copying      int64 `json:"copying,omitempty"`       // messages that are yet to be copied before their log counts as moved
	HistoryMoved int64 `json:"history_moved,omitempty"` // messages that other nodes now retain
	HistoryLeft  int64 `json:"history_left,omitempty"`  // retained messages that stay on this node's disk, because no other node can take a history
}

// Left returns the number of remaining messages.
func (d *Drain) Left() int64 { return d.Waiting + d.InFlight + d.Deferred }

// History is the answer of /history. All lists begin with the oldest value; -1 is an unknown one.
type History struct {
	StepMs    int64     `json:"step_ms"`
	AgeMs     int64     `json:"age_ms"` // of the last value of each list
	Quantiles []float64 `json:"quantiles"`
	Series    []Series  `json:"series"`
}

// Series is the history of a topic, a channel or the whole node.
type Series struct {
	Of       string    `json:"of"` // topic, topic:channel or, for the node, empty
	Depth    []int64   `json:"depth"`
	InFlight []int64   `json:"in_flight"`
	In       []int64   `json:"in"`
	Out      []int64   `json:"out"`
	Requeues []int64   `json:"requeues"`
	Timeouts []int64   `json:"timeouts"`
	Lost     []int64   `json:"lost"`
	Latency  [][]int64 `json:"latency"` // microseconds, a list for each quantile

	Replicated []int64 `json:"replicated,omitempty"` // the part of depth and in_flight that other nodes deliver while this one is away
	TakenOver  []int64 `json:"taken_over,omitempty"` // replicated messages that came from another node
}

// Trends is the answer of /history/trends: the recent activity of the channels that hold messages or have had any lately.
type Trends struct {
	AgeMs    int64   `json:"age_ms"`
	Channels []Trend `json:"channels"`
}

// Trend summarizes a channel's activity in the last five minutes, or less if its history is shorter.
type Trend struct {
	Topic    string `json:"topic"`
	Channel  string `json:"channel"`
	SpanMs   int64  `json:"span_ms"`
	IdleMs   int64  `json:"idle_ms"` // since a message was finished or postponed, an hour at most
	In       int64  `json:"in"`
	Out      int64  `json:"out"` // finished
	Requeues int64  `json:"requeues"`
	Timeouts int64  `json:"timeouts"`
	Lost     int64  `json:"lost"`
	Grown    int64  `json:"grown"` // by how much the depth rose

	FailedLately   int64 `json:"failed_lately,omitempty"`   // requeues and timeouts in the last 30 s
	FinishedLately int64 `json:"finished_lately,omitempty"` // in the same time
	FailedInARow   int64 `json:"failed_in_a_row,omitempty"` // requeues and timeouts during idle_ms
}

// LatelySpan is the time that FailedLately and FinishedLately of a Trend cover.
const LatelySpan = 30 * time.Second

// HistoryBase is the answer of /history/base: all counters as of the last sample.
type HistoryBase struct {
	StartTime int64       `json:"start_time"` // Unix seconds
	AgeMs     int64       `json:"age_ms"`
	Topics    []TopicBase `json:"topics"`
}

// TopicBase holds the counters of a topic, named as in /stats.
type TopicBase struct {
	Name         string        `json:"topic_name"`
	MessageCount int64         `json:"message_count"`
	Channels     []ChannelBase `json:"channels"`
}

// ChannelBase holds the counters of a channel, named as in /stats.
type ChannelBase struct {
	Name         string `json:"channel_name"`
	Depth        int64  `json:"depth"`
	MessageCount int64  `json:"message_count"`
	RequeueCount int64  `json:"requeue_count"`
	TimeoutCount int64  `json:"timeout_count"`
}

// Peek is the answer of /topic/peek and /channel/peek.
type Peek struct {
	Messages []Message `json:"messages"`
	Total    int64     `json:"total"`
	OnDisk   int64     `json:"on_disk"` // messages on disk, which peek does not read

	Withheld bool `json:"withheld,omitempty"` // dead letters are left out, for want of the right to the channels that they come from
}

// Message is a message in a queue.
type Message struct {
	ID        string `json:"id"`
	Timestamp int64  `json:"timestamp"` // Unix nanoseconds
	Attempts  int    `json:"attempts"`
	Size      int    `json:"size"`
	Body      []byte `json:"body"`              // base64 in JSON
	Cut       bool   `json:"cut"`               // Body is truncated
	Client    string `json:"client,omitempty"`  // the consumer that it is in flight to
	LeftMs    int64  `json:"left_ms,omitempty"` // until it times out or is due

	Letter *Letter `json:"dead_letter,omitempty"`
}

// Places is the answer of /message/peek: the queues that hold a message in memory.
type Places struct {
	Places []Place `json:"places"`
}

// Place is a queue that has a message.
type Place struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"` // empty for the topic itself
	State   string `json:"state"`   // waiting, in_flight or deferred
}

// Letter says where a dead letter comes from.
type Letter struct {
	Topic     string `json:"topic"`
	Channel   string `json:"channel"` // where it was given up
	Attempts  int    `json:"attempts"`
	Reason    string `json:"reason"`    // how the last delivery ended: requeued, rejected or timed out
	Published int64  `json:"published"` // the original, in Unix nanoseconds
	Died      int64  `json:"died"`

	OriginalID string `json:"original_id,omitempty"` // the id that it had in that channel, as its last worker saw it
	Worker     string `json:"worker,omitempty"`      // that had it last: its client id, host name and address
	Error      string `json:"error,omitempty"`       // as that worker reported it, cut at 256 bytes, with escapes for control characters
}

// Affected is the answer of /channel/requeue and /channel/move.
type Affected struct {
	Messages int `json:"messages"`

	Withheld bool `json:"withheld,omitempty"` // dead letters are left out, for want of the right to the channels that they come from
}

// Replay is the answer of /channel/replay: the effect of moving a channel, or its preview.
type Replay struct {
	Again   int64        `json:"again"`   // messages that are delivered once more, or for the first time to a new channel
	Skipped int64        `json:"skipped"` // messages that are not delivered any more
	Nodes   []ReplayNode `json:"nodes"`
}

// ReplayNode is the part of one node.
type ReplayNode struct {
	Node    string `json:"node"`
	Again   int64  `json:"again"`
	Skipped int64  `json:"skipped"`
	Created bool   `json:"created"`         // the channel is new there
	Error   string `json:"error,omitempty"` // why nothing was moved there
}

// NextHeader holds the value of the parameter next for the following page of /messages.
const NextHeader = "X-Nsqmesh-Next"

// MissingHeader names the unreachable nodes whose messages are missing from a page of /messages.
const MissingHeader = "X-Nsqmesh-Missing"

// The answer to /pub and /mpub has these headers only if dedupe has left messages out.
const (
	DuplicatesHeader         = "X-Nsqmesh-Duplicates"          // how many
	DuplicatePositionsHeader = "X-Nsqmesh-Duplicate-Positions" // which, from 0, such as 0,3-5; absent if that is too long for a header
	OtherBodiesHeader        = "X-Nsqmesh-Other-Bodies"        // how many of them differ from the stored message with their id; absent if none
)

// KeptMessage is a line of /messages.
type KeptMessage struct {
	Topic     string    `json:"topic"`
	ID        string    `json:"id"`
	Timestamp time.Time `json:"timestamp"`
	Node      string    `json:"node"`
	Body      *string   `json:"body,omitempty"`
	Base64    []byte    `json:"body_base64,omitempty"` // for a body that is not valid UTF-8
}
