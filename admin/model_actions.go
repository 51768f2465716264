package admin

import (
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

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
