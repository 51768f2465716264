package admin

import "github.com/nsqmesh/nsqmesh/httpapi/api"

// Counts holds the counters of a topic, a channel or a node, summed over nodes. Cumulative counters restart at 0 when a node starts.
type Counts struct {
	// Depth counts the waiting messages. For a topic it includes those in its channels.
	Depth int64 `json:"depth"`

	// OnDisk is the part of Depth that is on disk.
	OnDisk int64 `json:"on_disk"`

	// InFlight counts the messages that were sent to consumers and not answered.
	InFlight int64 `json:"in_flight"`

	// Deferred counts the messages that wait for their due time.
	Deferred int64 `json:"deferred"`

	// Messages counts those received since the start. A topic counts each once, not per channel.
	Messages int64 `json:"messages"`

	// Bytes is the total size of the received bodies. It is 0 for channels.
	Bytes int64 `json:"bytes"`

	// Requeues counts the requeued deliveries since the start.
	Requeues int64 `json:"requeues"`

	// Timeouts counts the deliveries that timed out since the start.
	Timeouts int64 `json:"timeouts"`

	// Clients counts the connected consumers.
	Clients int64 `json:"clients"`

	// Ready is the sum of the consumers' RDY counts.
	Ready int64 `json:"ready"`

	// Lost counts the messages that left without being finished, since the start.
	Lost Lost `json:"lost"`

	// Rates has the current messages per second.
	Rates Rates `json:"per_second"`
}

// Held returns the number of messages that are waiting, in flight or deferred.
func (c *Counts) Held() int64 { return c.Depth + c.InFlight + c.Deferred }

// LostForGood returns the number of messages that were dropped or emptied. Dead letters and filtered messages do not
// count.
func (c Counts) LostForGood() int64 { return c.Lost.Dropped() + c.Lost.Emptied }

// Lost counts messages that left a queue without being finished, by the reason. It is empty where there are none.
type Lost = api.Lost

// Rates holds rates per second, of the last few seconds. For a slow queue, In and Out are of up to five
// minutes. Out is calculated from the messages received and those remaining.
type Rates struct {
	In       Rate `json:"in"`
	Out      Rate `json:"out"`
	Requeues Rate `json:"requeues"`
	Timeouts Rate `json:"timeouts"`
}

// Latency is the time from publish to finish of one topic or channel. Percentiles is empty unless nodes measure them.
type Latency struct {
	// Count is the number of measured messages.
	Count int64 `json:"count"`

	Percentiles []Percentile `json:"percentiles"`
}

// Percentile merges a percentile of several nodes: Value is their mean weighted by Count. Times are in nanoseconds.
type Percentile struct {
	// Quantile is a fraction, such as 0.99.
	Quantile float64 `json:"quantile"`

	Value float64 `json:"value"`

	// Min is the lowest value of any node.
	Min float64 `json:"min"`

	// Max is the highest value of any node.
	Max float64 `json:"max"`

	Count int64 `json:"count"`
}

// Queue holds the fields that topics and channels share, summed over nodes.
type Queue struct {
	Counts

	// Nodes names those that have the queue and answer, sorted. It is empty for a queue that is only
	// known by name.
	Nodes []string `json:"nodes"`

	// Paused counts the answering nodes on which the queue is paused.
	Paused int `json:"paused"`

	Latency Latency `json:"latency"`

	// Stuck is the kind of alert that says why its messages do not get through. It is empty if there
	// is none.
	Stuck string `json:"stuck"`

	// Why explains Stuck in words.
	Why string `json:"why"`

	// Away names the nodes that have the queue and do not answer. The numbers include what only they
	// had when they were last seen.
	Away []string `json:"away"`

	// OldestMs is the approximate age of the first waiting message, for a topic in any of its
	// channels. It is 0 if unknown.
	OldestMs int64 `json:"oldest_ms"`

	// Safety says which failures the topic's messages survive.
	Safety Safety `json:"safety"`

	// Replaced counts the messages that a later publish has replaced, since the start. A topic counts
	// each once.
	Replaced int64 `json:"replaced"`

	// Cancelled counts the messages that were cancelled, since the start. A topic counts each once.
	Cancelled int64 `json:"cancelled"`
}

// TopicRow is a topic in a list.
type TopicRow struct {
	Name string `json:"name"`
	Queue

	// TopicDepth is the part of the depth that waits in the topic itself, not in a channel.
	TopicDepth int64 `json:"topic_depth"`

	// TopicOnDisk is the part of TopicDepth that is on disk.
	TopicOnDisk int64 `json:"topic_on_disk"`

	// Backlog counts the messages that its slowest channel has yet to deliver.
	Backlog int64 `json:"backlog"`

	// Waiting equals the depth. It is the name that commands use.
	Waiting int64 `json:"waiting"`

	Channels int `json:"channels"`

	// Tombstoned names the nodes that lookups of the topic leave out.
	Tombstoned []string `json:"tombstoned"`

	// Duplicates counts the publishes that dedupe or unique has left out, since the start.
	Duplicates int64 `json:"duplicates"`

	// WithoutID counts the publishes whose bodies lack the field of dedupe, replace or unique, since
	// the start.
	WithoutID int64 `json:"without_id"`

	// OtherBodies counts the duplicates whose bodies differ from the stored one, since the start.
	OtherBodies int64 `json:"duplicates_with_other_body"`

	// ForgottenIDs counts the ids that dedupe-max-ids has pushed out within their window, since the
	// start.
	ForgottenIDs int64 `json:"forgotten_ids"`

	// JobIDs counts the ids that the setting replace or unique has in memory now.
	JobIDs int64 `json:"job_ids"`

	// Refusals says why publishes are refused, or were in the last minute.
	Refusals []PublishRefusal `json:"refusals"`

	// Schedule is null unless its policy has schedule.
	Schedule *api.Schedule `json:"schedule"`

	// results is the part of TopicDepth that waits for nobody, and is only there to be found by its ids.
	results int64

	// hasLateLetters is set if some of its dead letters come from a late delete.
	hasLateLetters bool

	// otherBodiesLately is set if OtherBodies has risen on some node in the last ten minutes, which
	// raises an alert.
	otherBodiesLately bool

	// forgottenIDsLately is the same for ForgottenIDs.
	forgottenIDsLately bool

	// restoring is set while a restore from a backup keeps the topic closed on some node.
	restoring bool

	// unusedChannels names the channels that lookups know. It is set only while no node has the topic.
	unusedChannels []string
}

// ChannelRow is a channel in a list.
type ChannelRow struct {
	Topic string `json:"topic"`
	Name  string `json:"name"`
	Queue
	Zones Zones `json:"zones"`

	// Growth is the change of the depth per second in the last five minutes. It is 0 once no message
	// waits or is in flight.
	Growth Rate `json:"growth"`

	// Keys has the counters of ordering keys. It is null unless its policy names a key.
	Keys *api.Keys `json:"keys"`

	// Throttled names the limit that holds waiting messages back on some node, such as max-rate=50/s.
	// It is empty if none does.
	Throttled string `json:"throttled"`

	// Withheld says in words why some consumer gets fewer messages than its RDY allows. It is empty if
	// none does.
	Withheld string `json:"withheld"`

	// Postponed counts the deliveries that consumers have postponed, since the start.
	Postponed int64 `json:"postponed"`

	// Unfiltered counts the messages that passed the filter because their field is missing or cannot
	// be compared, since the start.
	Unfiltered int64 `json:"unfiltered"`

	// ThrottledOn counts the nodes on which a limit holds messages back.
	ThrottledOn int `json:"throttled_nodes"`

	// SharedLimit is set if several nodes divide the limit in Throttled among them, by demand.
	SharedLimit bool `json:"shared_limit"`

	// OldestJobMs is for how long the oldest message in flight has been with its worker. It is 0 if
	// there is none, or it is unknown.
	OldestJobMs int64 `json:"oldest_job_ms"`

	// ClearsInMs estimates the time until no message waits. It is 0 unless the depth has been falling
	// steadily.
	ClearsInMs int64 `json:"clears_in_ms"`

	// rdyUnknown is set if some node with consumers does not report their RDY counts, so that Ready
	// may be too low.
	rdyUnknown bool

	// hasFinished is set if consumers have finished a message since the start.
	hasFinished bool

	// stalled is set if the channel has consumers and work for them, and they have lately finished none.
	stalled bool

	// reach tells whether failed connections between nodes keep messages from their consumers.
	reach channelReach
}

// Zones count deliveries by the distance of the consumer, on nodes that measure it.
type Zones struct {
	// Zone counts the deliveries within the node's zone.
	Zone int64 `json:"zone"`

	// Region counts the deliveries to other zones of its region.
	Region int64 `json:"region"`

	// Global counts all other deliveries.
	Global int64 `json:"global"`
}

// OnNode is the part of a topic or channel on one node.
type OnNode struct {
	Node string `json:"node"`

	// Address is that of its HTTP API, which nsqadmin uses as the node's name.
	Address string `json:"address"`

	Zone   string `json:"zone"`
	Region string `json:"region"`
	Counts

	// TopicDepth counts the messages that wait in the topic itself. It is 0 for a channel.
	TopicDepth int64 `json:"topic_depth"`

	// Channels counts the topic's channels on the node. It is 0 for a channel.
	Channels int `json:"channels"`

	// Zones counts a channel's deliveries by distance. It is zero for a topic.
	Zones Zones `json:"zones"`

	// OldestMs is the approximate age of a channel's first waiting message. It is 0 if unknown, and
	// for a topic.
	OldestMs int64 `json:"oldest_ms"`

	// Relayed counts the messages that a channel has exchanged with each other node. It is absent for
	// a topic.
	Relayed []api.Relayed `json:"relayed,omitempty"`

	Paused bool `json:"paused"`

	// Throttled is max-rate, max-in-flight, key-rate or memory, if that holds a channel's messages
	// back on this node.
	Throttled string `json:"throttled"`

	// Tombstoned is set if lookups of the topic leave the node out.
	Tombstoned bool `json:"tombstoned"`

	// Away is set if the node does not answer.
	Away bool `json:"away"`

	// SeenMs is the age of the numbers of a node that is away, or -1 if there are none.
	SeenMs int64 `json:"seen_ms"`

	Latency Latency `json:"latency"`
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

	// Known is always true, because an unknown topic is an error.
	Known bool `json:"known"`

	TopicRow
	ChannelRows []ChannelRow `json:"channel_rows"`
	OnNodes     []OnNode     `json:"on_nodes"`

	// KnownOnly names the channels that are known by name and on no node.
	KnownOnly []string `json:"known_only"`

	// Disk counts the topic's bytes on the nodes that answer. It is null if none reports them.
	Disk *api.TopicDisk `json:"disk"`

	// DiskWithout names the nodes with the topic that Disk does not include.
	DiskWithout []string `json:"disk_without"`

	// Policy has the effective settings.
	Policy []HeldSetting `json:"policy"`

	// RetryNote says in words about how long a failing message is retried. It may be empty.
	RetryNote string `json:"retry_note"`

	// ScheduleEntries lists the entries of its schedule. It is empty without one.
	ScheduleEntries []api.ScheduleEntry `json:"schedule_entries"`
}

// ChannelDetail is one channel with its consumers.
type ChannelDetail struct {
	Coverage

	// Known is always true, because an unknown channel is an error.
	Known bool `json:"known"`

	ChannelRow

	// Policy has the effective settings, of those that a policy for channels can have.
	Policy []HeldSetting `json:"policy"`

	// RetryNote says in words about how long a failing message is retried. It may be empty.
	RetryNote string `json:"retry_note"`

	OnNodes    []OnNode    `json:"on_nodes"`
	ClientRows []ClientRow `json:"client_rows"`

	// LongestKeys has the ordering keys behind which most messages wait. It is empty unless the user
	// may consume the channel.
	LongestKeys []Key `json:"longest_keys"`

	// Errors has the latest failed deliveries on all nodes, the newest first. It is empty unless the
	// user may consume the channel.
	Errors []api.Failure `json:"errors"`
}

// TraceList holds the traces of a channel on all nodes.
type TraceList struct {
	// Traces has the latest example of each different trace, the newest first.
	Traces []api.Trace `json:"traces"`

	// Missing lists the nodes that may have other traces, or whose release keeps none.
	Missing []api.Unsearched `json:"missing"`
}
