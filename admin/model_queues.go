package admin

import "github.com/nsqmesh/nsqmesh/httpapi/api"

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
