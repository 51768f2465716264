package api

import (
	"cmp"
	"fmt"
	"time"
)

// Info is the answer of an nsqd's /info.
type Info struct {
	// Version is the release of NSQ that the node is compatible with. The release of nsqmesh is in
	// /vitals.
	Version string `json:"version"`

	// BroadcastAddress is the host at which clients reach the node.
	BroadcastAddress string `json:"broadcast_address"`

	Hostname string `json:"hostname"`

	// HTTPPort is 0 if the node serves no plain HTTP, and -1 if it listens on a Unix socket.
	HTTPPort int `json:"http_port"`

	TCPPort int `json:"tcp_port"`

	// StartTime is when the node started, in Unix seconds.
	StartTime int64 `json:"start_time"`

	// These are the highest values that a client may ask for in IDENTIFY. The size is in bytes, and the
	// durations are in nanoseconds.
	MaxHeartbeatInterval   time.Duration `json:"max_heartbeat_interval"`
	MaxOutputBufferSize    int64         `json:"max_output_buffer_size"`
	MaxOutputBufferTimeout time.Duration `json:"max_output_buffer_timeout"`
	MaxDeflateLevel        int           `json:"max_deflate_level"`

	// These are the node's --topology-zone and --topology-region, which may be empty.
	Zone   string `json:"topology_zone"`
	Region string `json:"topology_region"`

	// Draining is set while the node is being emptied, so that publishers should go elsewhere.
	Draining bool `json:"draining,omitempty"`
}

// Stats is the answer of /stats with format=json.
type Stats struct {
	Version string `json:"version"`

	// Health is "OK", or "NOK - " followed by the error.
	Health string `json:"health"`

	// StartTime is when the node started, in Unix seconds.
	StartTime int64 `json:"start_time"`

	// Topics is null if the request names a topic that does not exist.
	Topics []Topic `json:"topics"`

	// Memory is absent with include_mem=false.
	Memory *Memory `json:"memory,omitempty"`

	// Producers lists the connections that have published. It is null if there are none, and with
	// include_clients=false.
	Producers []Client `json:"producers"`

	// Cursor is the value of the parameter since for the next request. It is present only if this
	// request had that parameter, which may be empty.
	Cursor string `json:"cursor,omitempty"`

	// Since repeats the request's cursor if that was valid, and Topics then lists only the topics
	// that have changed. If it is absent, the list is complete.
	Since string `json:"since,omitempty"`

	// Deleted names the topics that were deleted after the cursor in Since.
	Deleted []string `json:"deleted,omitempty"`

	// Uncounted lists the stores whose messages the depths may lack, whatever the cursor. It is absent
	// if they are complete.
	Uncounted UncountedStores `json:"uncounted,omitempty"`

	// Journals lists the replicated journals that the node leads, or may have messages in. It is present
	// only with journals=true. A sum over nodes is complete if exactly one node has led each of them
	// since before the first request.
	Journals []JournalRole `json:"journals,omitzero"`
}

// Topic is a topic of one node in /stats. Its counters begin again when the node starts.
type Topic struct {
	Name     string    `json:"topic_name"`
	Channels []Channel `json:"channels"`

	// Depth counts the messages that no channel has yet, for example because there is none or the
	// topic is paused. It does not include the depths of the channels.
	Depth int64 `json:"depth"`

	// BackendDepth is the part of Depth that is on disk.
	BackendDepth int64 `json:"backend_depth"`

	// MessageCount counts the published messages.
	MessageCount int64 `json:"message_count"`

	// MessageBytes is the total size of the published bodies.
	MessageBytes int64 `json:"message_bytes"`

	// Refused counts the publishes that max-depth or max-bytes has refused.
	Refused int64 `json:"refused_publishes,omitempty"`

	// Lost counts the messages that were removed before any channel got them.
	Lost Lost `json:"lost,omitzero"`

	// Duplicates counts the published messages that dedupe or unique has left out.
	Duplicates int64 `json:"duplicates,omitempty"`

	// WithoutID counts the published messages whose bodies lack the field of dedupe, replace or unique.
	WithoutID int64 `json:"without_id,omitempty"`

	// LessSafe counts the messages of the topic and its channels that are stored less safely than the
	// policy now asks, because its durability or replicas were raised.
	LessSafe int64 `json:"less_safe,omitempty"`

	// Volatile counts the messages of the topic and its channels that are only in memory, so that a
	// crash would lose them.
	Volatile int64 `json:"volatile,omitempty"`

	// Replicated is the part of Depth that other nodes have copies of.
	Replicated int64 `json:"replicated,omitempty"`

	// Oldest is the approximate publish time of the first message that Depth counts, in Unix
	// nanoseconds. It is absent if there is none.
	Oldest int64 `json:"oldest,omitempty"`

	Paused bool `json:"paused"`

	// Latency covers all channels of the topic, also those that are not listed.
	Latency Latency `json:"e2e_processing_latency"`

	// OtherBodies counts the duplicates whose bodies differed from the stored message with their id.
	OtherBodies int64 `json:"duplicates_with_other_body,omitempty"`

	// OtherBodiesLately is set if OtherBodies has risen in the last ten minutes.
	OtherBodiesLately bool `json:"duplicates_with_other_body_lately,omitempty"`

	// HasLateLetters is set if dead letters wait in the topic that a late delete has made.
	HasLateLetters bool `json:"has_late_letters,omitempty"`

	// RememberedIDs is the number of ids that dedupe has in memory now.
	RememberedIDs int64 `json:"remembered_ids,omitempty"`

	// ForgottenIDs counts the ids that dedupe-max-ids has evicted before their window ended.
	ForgottenIDs int64 `json:"forgotten_ids,omitempty"`

	// ForgottenIDsLately is set if ForgottenIDs has risen in the last ten minutes.
	ForgottenIDsLately bool `json:"forgotten_ids_lately,omitempty"`

	// RefusedWithoutField counts the publishes that require-fields has refused.
	RefusedWithoutField int64 `json:"refused_without_field,omitempty"`

	// MissingFields maps the setting key, dedupe, replace or unique to the field that it names, if all bodies
	// of the last ten minutes have lacked that field.
	MissingFields map[string]string `json:"missing_fields,omitempty"`

	// ReplacedCount counts the unfinished messages that a later publish has replaced.
	ReplacedCount int64 `json:"replaced_count,omitempty"`

	// CancelledCount counts the unfinished messages that were cancelled.
	CancelledCount int64 `json:"cancelled_count,omitempty"`

	// JobIDs is the number of ids that replace or unique has in memory now.
	JobIDs int64 `json:"job_ids,omitempty"`

	// Restoring is set while the topic is closed to clients, until its restore from a backup is complete.
	Restoring bool `json:"restoring,omitempty"`

	// Move is present while the topic's stored messages move to another journal.
	Move *Move `json:"move,omitempty"`
}

// Move is the progress of moving a topic's stored messages to another journal.
type Move struct {
	// Remaining counts the messages that are yet to be copied.
	Remaining int64 `json:"remaining"`

	// Obstacle says why the move waits. It is absent if nothing holds it up.
	Obstacle string `json:"obstacle,omitempty"`

	// NoRoom is set if the obstacle is that the copy does not fit on a disk.
	NoRoom bool `json:"no_room,omitempty"`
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

// Channel is a channel of one node in /stats. Its counters begin again when the node starts.
type Channel struct {
	Name string `json:"channel_name"`

	// Depth counts the messages that wait for a consumer, without those in flight or deferred.
	Depth int64 `json:"depth"`

	// BackendDepth is the part of Depth that is on disk.
	BackendDepth int64 `json:"backend_depth"`

	// InFlight counts the messages that consumers have received and not answered yet.
	InFlight int64 `json:"in_flight_count"`

	// Deferred counts the messages that are not due yet, after a publish or requeue with a delay.
	Deferred int64 `json:"deferred_count"`

	// MessageCount counts the messages that have entered the channel. A requeue does not count.
	MessageCount int64 `json:"message_count"`

	// ZoneLocalCount counts the deliveries to consumers in the node's zone. Like RegionLocalCount and
	// GlobalCount, it leaves out relayed messages and those that come straight from the disk queue.
	ZoneLocalCount int64 `json:"zone_local_msg_count,omitempty"`

	// RegionLocalCount counts the deliveries to consumers in other zones of the node's region.
	RegionLocalCount int64 `json:"region_local_msg_count,omitempty"`

	// GlobalCount counts the deliveries to all other consumers of this node.
	GlobalCount int64 `json:"global_msg_count,omitempty"`

	// FinishCount counts this node's messages that consumers have finished, here or on other nodes.
	FinishCount int64 `json:"finish_count,omitempty"`

	RequeueCount int64 `json:"requeue_count"`
	TimeoutCount int64 `json:"timeout_count"`

	// PostponeCount counts the deliveries that consumers have postponed. They are not in RequeueCount.
	PostponeCount int64 `json:"postpone_count,omitempty"`

	Lost Lost `json:"lost,omitzero"`

	// MovedCount counts the messages that were moved to another node or topic.
	MovedCount int64 `json:"moved_count,omitempty"`

	// HandedOver counts the unfinished messages that left this node with their journal, minus those
	// that came with one. It can be negative.
	HandedOver int64 `json:"handed_over,omitempty"`

	// ReadyCount is the sum of the RDY counts of this node's consumers.
	ReadyCount int64 `json:"ready_count,omitempty"`

	// Oldest is the approximate publish time of the first waiting message, in Unix nanoseconds. It is
	// absent if none waits.
	Oldest int64 `json:"oldest,omitempty"`

	// Replicated counts the waiting, in-flight and deferred messages that other nodes have copies of.
	Replicated int64 `json:"replicated,omitempty"`

	// Throttled names the limit that holds waiting messages back, if any: "max-rate",
	// "max-in-flight", "key-rate", or "memory" for the node's memory budget.
	Throttled string `json:"throttled,omitempty"`

	// Withheld explains why some consumer gets fewer messages than its RDY allows. It is absent if
	// none does.
	Withheld string `json:"withheld,omitempty"`

	// Unfiltered counts the messages that passed the filter because their field is missing or cannot
	// be compared.
	Unfiltered int64 `json:"unfiltered,omitempty"`

	// Keys is present only if the channel's policy names a key.
	Keys *Keys `json:"keys,omitempty"`

	// Relayed lists the other nodes with which the channel has exchanged messages.
	Relayed []Relayed `json:"relayed,omitempty"`

	// ClientCount is the number of consumers that are connected to this node.
	ClientCount int64 `json:"client_count"`

	// Clients lists this node's consumers. It is null with include_clients=false.
	Clients []Client `json:"clients"`

	Paused  bool    `json:"paused"`
	Latency Latency `json:"e2e_processing_latency"`

	// ReplacedCount counts the messages that a later publish has replaced before a consumer finished them.
	ReplacedCount int64 `json:"replaced_count,omitempty"`

	// CancelledCount counts the messages that were cancelled before a consumer finished them.
	CancelledCount int64 `json:"cancelled_count,omitempty"`

	// OldestInFlight is when the message that has been in flight longest was sent, in Unix nanoseconds.
	// A relayed one counts on both nodes. It is absent if none is in flight.
	OldestInFlight int64 `json:"oldest_in_flight,omitempty"`
}

// Finished returns the number of finished messages: those received that are not held, lost, moved, handed over, replaced
// or cancelled.
func (c *Channel) Finished() int64 {
	return c.MessageCount - c.Depth - c.InFlight - c.Deferred - c.Lost.Total() - c.MovedCount - c.HandedOver - c.ReplacedCount - c.CancelledCount
}

// Lost counts messages that left a queue without being finished, since the node started.
type Lost struct {
	// Expired counts the messages that grew older than message-ttl.
	Expired int64 `json:"expired,omitempty"`

	// Overflowed counts the messages that a full queue dropped: one with max-depth and drop-oldest,
	// or an ephemeral one.
	Overflowed int64 `json:"overflowed,omitempty"`

	// Discarded counts the messages that were rejected or reached max-attempts, and had no
	// dead-letter topic.
	Discarded int64 `json:"discarded,omitempty"`

	// DeadLettered counts the messages that were rejected or reached max-attempts, and went to the
	// dead-letter topic.
	DeadLettered int64 `json:"dead_lettered,omitempty"`

	// Emptied counts the messages that a user removed.
	Emptied int64 `json:"emptied,omitempty"`

	// Filtered counts the messages that the channel's filter left out.
	Filtered int64 `json:"filtered,omitempty"`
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
	// Node is the name of the other node, or its id if the name is unknown.
	Node string `json:"node"`

	Received int64 `json:"received"`
	Sent     int64 `json:"sent"`
}

// Latency says how long messages took from being published to being finished.
type Latency struct {
	// Count is the number of samples behind the percentiles.
	Count int `json:"count"`

	// Percentiles is null if the node is not configured to measure any.
	Percentiles []Percentile `json:"percentiles"`
}

// Percentile is a quantile of latencies.
type Percentile struct {
	// Quantile lies between 0 and 1, such as 0.99.
	Quantile float64 `json:"quantile"`

	// Value is the latency in nanoseconds.
	Value float64 `json:"value"`
}

// Client is a connection in /stats, of a consumer or of a publisher.
type Client struct {
	ClientID string `json:"client_id"`
	Hostname string `json:"hostname"`

	// Version is the protocol: "V2" on TCP, or "HTTP" for a worker that polls.
	Version string `json:"version"`

	RemoteAddress string `json:"remote_address"`

	// State is 0 before SUB, 3 while the client is subscribed, and 4 while it is closing.
	State int `json:"state"`

	// ReadyCount is the consumer's RDY: how many messages it accepts in flight at once.
	ReadyCount int64 `json:"ready_count"`

	InFlight int64 `json:"in_flight_count"`

	// MessageCount counts the deliveries to this client.
	MessageCount int64 `json:"message_count"`

	FinishCount  int64 `json:"finish_count"`
	RequeueCount int64 `json:"requeue_count"`

	// Connected is when the client connected, in Unix seconds.
	Connected int64 `json:"connect_ts"`

	// SampleRate is the percentage of messages that the consumer has asked for, or 0 for all.
	SampleRate int `json:"sample_rate"`

	Deflate   bool   `json:"deflate"`
	Snappy    bool   `json:"snappy"`
	UserAgent string `json:"user_agent"`

	// Authed is set if the client has logged in, as the user in AuthIdentity.
	Authed bool `json:"authed,omitempty"`

	AuthIdentity    string `json:"auth_identity,omitempty"`
	AuthIdentityURL string `json:"auth_identity_url,omitempty"`
	Zone            string `json:"topology_zone"`
	Region          string `json:"topology_region"`

	// PubCounts has the count of one topic at most, as in stock NSQ, even if the client publishes to
	// several.
	PubCounts []PubCount `json:"pub_counts,omitempty"`

	TLS          bool   `json:"tls"`
	CipherSuite  string `json:"tls_cipher_suite"`
	TLSVersion   string `json:"tls_version"`
	ALPN         string `json:"tls_negotiated_protocol"`
	ALPNIsMutual bool   `json:"tls_negotiated_protocol_is_mutual"`

	// Withheld explains why the consumer gets fewer messages than its RDY allows. It is absent
	// otherwise, and in stock NSQ.
	Withheld string `json:"withheld,omitempty"`

	// OldestJobMs is for how long the consumer has had its oldest message in flight, in milliseconds. A
	// touch does not reset it. It is absent if the consumer has none, and in stock NSQ.
	OldestJobMs int64 `json:"oldest_job_ms,omitempty"`

	// UsualJobMs is a moving average of the time from a delivery to its FIN, rounded up to milliseconds.
	// It includes any wait inside the consumer. It is absent before the first FIN, and in stock NSQ.
	UsualJobMs int64 `json:"usual_job_ms,omitempty"`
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
	// Product is the release of nsqmesh.
	Product string `json:"product"`

	// Connections counts the open connections of the TCP protocol.
	Connections int `json:"connections"`

	// DiskFree is the free space on the file system of the data directory, in bytes. It is -1 if unknown.
	DiskFree int64 `json:"disk_free"`

	// DiskTotal is the size of the file system of the data directory, in bytes.
	DiskTotal int64 `json:"disk_total"`

	// History is the memory that the samples for /history take, in bytes.
	History int64 `json:"history_bytes"`

	// StartTime is when the node started, in Unix seconds.
	StartTime int64 `json:"start_time"`

	UptimeMs  int64  `json:"uptime_ms"`
	HeapBytes uint64 `json:"heap_bytes"`

	// SystemBytes is all memory that Go's runtime has mapped, including the heap.
	SystemBytes uint64 `json:"system_bytes"`

	Goroutines uint64 `json:"goroutines"`

	// Drain is null unless the node is being drained, and the user may view all topics.
	Drain *Drain `json:"drain"`

	// ChecksOrigins tells commands that this release heeds the parameter origin when it moves, drops
	// or sends back dead letters.
	ChecksOrigins bool `json:"checks_origins,omitempty"`

	// TailLooks tells commands that in this release the channel of nsqmesh tail only observes its
	// topic, and takes no messages away.
	TailLooks bool `json:"tail_looks,omitempty"`

	// StuckJournals counts the replicated journals that lack a quorum, as far as this node knows.
	StuckJournals int `json:"stuck_journals,omitempty"`

	// MissingCopies counts the missing replicas of the journals that this node leads.
	MissingCopies int `json:"missing_copies,omitempty"`

	Refusing *Refusing `json:"refusing,omitempty"`

	// Exposure explains why anybody can read the node's messages although it checks its clients. It
	// is absent if there is no such gap.
	Exposure string `json:"exposure,omitempty"`

	// ReloadFails is set if the node reloads its config file, and cannot read it now.
	ReloadFails bool `json:"reload_fails,omitempty"`

	// RefusesClients is set if the node has turned a client away within the last minute, because it
	// was short of file descriptors.
	RefusesClients bool `json:"refuses_clients,omitempty"`

	// UnsavedBytes is the disk space that a clean stop needs for the messages that are only in memory.
	UnsavedBytes int64 `json:"unsaved_bytes,omitempty"`

	// Volume is equal for the nodes of one machine whose data directories are on one file system. It is absent if that is unknown.
	Volume string `json:"volume,omitempty"`

	// LacksInodes is set if the file system has too few free inodes for the files of a clean stop.
	LacksInodes bool `json:"lacks_inodes,omitempty"`

	// SharesFiles is set once two queues have shared their files, because the file system ignores the case of their names.
	SharesFiles bool `json:"shares_files,omitempty"`

	// SlowDisk is absent unless the disk has been slow or has hung within the last two minutes.
	SlowDisk *SlowDisk `json:"slow_disk,omitempty"`

	// Links is absent on a node without a mesh.
	Links *Links `json:"links,omitempty"`

	// MemoryBudget is absent if the node knows no limit of its memory.
	MemoryBudget *MemoryBudget `json:"memory_budget,omitempty"`

	// Incidents lists recent crashes and refused clients. /vitals has it only for a user who may view all topics.
	Incidents *Incidents `json:"incidents,omitempty"`
}

// SlowDisk describes a disk that is slow or hangs, or lately did.
type SlowDisk struct {
	// SyncMs is how long an fsync took when the disk was last found slow, or for how long it has hung.
	SyncMs int64 `json:"sync_ms"`

	// Hangs is set while writes wait, and no fsync ends.
	Hangs bool `json:"hangs,omitempty"`

	// Recovering is set if the disk has been well for some seconds.
	Recovering bool `json:"recovering,omitempty"`
}

// MemoryBudget describes the memory that all queues of a node share. Sizes are in bytes.
type MemoryBudget struct {
	// Limit is the memory that the whole node may use.
	Limit int64 `json:"limit"`

	// Budget is the part of Limit that queues may use. Beyond it, messages overflow to disk.
	Budget int64 `json:"budget"`

	// Used is the memory that queues use now. It may exceed Budget by a reserve for messages in flight.
	Used int64 `json:"used"`

	// Slows is set if a lack of memory has made consumers wait within the last minute.
	Slows bool `json:"slows,omitempty"`

	// Refuses is set if a lack of memory has refused deferred publishes, or new ids of jobs,
	// within the last minute.
	Refuses bool `json:"refuses,omitempty"`

	// Drops is set if a lack of memory has made an ephemeral topic or channel drop messages within
	// the last minute.
	Drops bool `json:"drops,omitempty"`
}

// Links describes the connections of a node to other members.
type Links struct {
	// Failing holds the ids of the live members that the node fails to connect to.
	Failing []string `json:"failing,omitempty"`

	// NoSeeds is set if the node has no seed address, so that it could not find its mesh again if it
	// lost its disk.
	NoSeeds bool `json:"no_seeds,omitempty"`

	// Addresses maps each id in Failing to the address that the node dials.
	Addresses map[string]string `json:"addresses,omitempty"`

	// Joining is set until the node has heard from its mesh, or has found that it is the first node.
	Joining bool `json:"joining,omitempty"`

	// RefusedBy names a seed that does not let the node join, if any, with the reason.
	RefusedBy string `json:"refused_by,omitempty"`

	// LostAddress is the IP address that the node advertises. It is present only if its host no
	// longer has that address.
	LostAddress string `json:"lost_address,omitempty"`
}

// Refusing says which publishes a node refuses. Vitals points to it, so that programs can go on comparing those with ==.
type Refusing struct {
	// Topics lists the topics that refuse publishes, or have lately. It is present only with
	// refusals=true.
	Topics []TopicRefusal `json:"topics,omitempty"`

	// ByDisk names the largest topics whose publishes are refused because the disk is nearly full.
	ByDisk []string `json:"by_disk,omitempty"`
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
	// State is "serving" without a drain, "waiting" while consumers empty the node, "moving" while
	// the rest goes to other nodes, and finally "drained" or "failed".
	State string `json:"state"`

	// ForMs is the time since the drain began, in milliseconds.
	ForMs int64 `json:"for_ms"`

	// Stay is set if the node keeps running after the drain.
	Stay bool `json:"stay"`

	// Waiting counts the waiting messages that are still on the node, as InFlight and Deferred do for
	// their states.
	Waiting int64 `json:"waiting"`

	// InFlight also counts, while the drain runs, the jobs that the node's workers have from other nodes.
	InFlight int64 `json:"in_flight"`

	Deferred int64 `json:"deferred"`

	// Moved counts the unfinished messages that other nodes have taken over and stored.
	Moved int64 `json:"moved"`

	// MovedTo splits Moved by the name of the receiving node.
	MovedTo map[string]int64 `json:"moved_to"`

	// Dropped counts the messages of ephemeral topics and channels, which are not moved.
	Dropped int64 `json:"dropped"`

	// Error says why the drain has failed, or gives the latest error while it continues.
	Error string `json:"error"`

	// Copying counts the messages that are yet to be copied before their log counts as moved.
	Copying int64 `json:"copying,omitempty"`

	// HistoryMoved counts the finished messages that other nodes now retain for replay.
	HistoryMoved int64 `json:"history_moved,omitempty"`

	// HistoryLeft counts the retained messages that stay on this node's disk, because no other node
	// can take them.
	HistoryLeft int64 `json:"history_left,omitempty"`
}

// Left returns the number of remaining messages.
func (d *Drain) Left() int64 { return d.Waiting + d.InFlight + d.Deferred }
