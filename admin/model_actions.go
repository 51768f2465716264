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
	// CreateTopic registers the name with lookups, and creates the topic on Nodes or else on one
	// permanent node.
	CreateTopic Kind = "create-topic"

	// CreateChannel does the same for a channel.
	CreateChannel Kind = "create-channel"

	// DeleteTopic deletes a topic everywhere, with its messages and channels. Nodes must be empty.
	DeleteTopic Kind = "delete-topic"

	DeleteChannel Kind = "delete-channel"

	// PauseTopic makes messages wait in the topic, so that they reach no channel.
	PauseTopic Kind = "pause-topic"

	UnpauseTopic Kind = "unpause-topic"

	// PauseChannel makes messages wait in the channel, so that they reach no consumer.
	PauseChannel Kind = "pause-channel"

	UnpauseChannel Kind = "unpause-channel"

	// EmptyTopic drops the messages in the topic queue, not those in its channels.
	EmptyTopic Kind = "empty-topic"

	// EmptyChannel drops waiting, in-flight and deferred messages.
	EmptyChannel Kind = "empty-channel"

	// Tombstone hides Nodes from lookups of Topic for --tombstone-lifetime; Delete also deletes it
	// there.
	Tombstone Kind = "tombstone"

	// Untombstone removes the tombstone.
	Untombstone Kind = "untombstone"

	// Publish sends Body to Topic, on this node or the one in Nodes. Defer is optional.
	Publish Kind = "publish"

	// Requeue requeues a channel's messages in flight on Nodes: IDs, or all of Client, or all.
	Requeue Kind = "requeue"

	// Move takes the same messages as Requeue to the end of the topic To, on the same node.
	Move Kind = "move"

	// MoveWaiting moves waiting messages (IDs, or all) of a channel or topic to topic To on the same
	// node.
	MoveWaiting Kind = "move-waiting"

	// DropWaiting deletes all waiting messages of a channel or topic, or those in IDs in any state.
	DropWaiting Kind = "drop-waiting"

	// SendBack returns dead letters (IDs, or all) to their original channels.
	SendBack Kind = "send-back"

	// ReleaseMessage makes the messages IDs of a channel wait for a consumer, if they are deferred or
	// in flight.
	ReleaseMessage Kind = "release-message"

	// Retry ends the delays of all messages of a channel that wait for a retry; those never delivered
	// keep theirs.
	Retry Kind = "retry"

	// CancelJob removes the job in the one message of IDs from all channels of a topic with replace or unique.
	CancelJob Kind = "cancel-job"

	// RescheduleJob makes that job due at Due in all channels, unless it has changed or runs.
	RescheduleJob Kind = "reschedule-job"

	// Replay moves a channel to position From in its topic's history, on all nodes.
	Replay Kind = "replay"

	// SetPolicy replaces the mesh's policy for Pattern by Policy. Durability, replicas and retention
	// stay unless they are named.
	SetPolicy Kind = "set-policy"

	// ChangePolicy changes the settings in Policy, removes those in Unset, and leaves the others.
	ChangePolicy Kind = "change-policy"

	// DeletePolicy removes the mesh's policy for Pattern.
	DeletePolicy Kind = "delete-policy"

	// DrainNode moves the messages of Nodes[0] to other nodes; the node forwards publishes and keeps
	// running.
	DrainNode Kind = "drain"

	// CancelDrain cancels a drain; the node stores publishes again.
	CancelDrain Kind = "cancel-drain"

	// ForgetNode removes Nodes[0], which is permanently gone, from the mesh.
	ForgetNode Kind = "forget"

	// Disconnect closes Client's connection on Nodes[0]; its messages in flight return when they time
	// out.
	Disconnect Kind = "disconnect"
)

// Action is an operation and its target. Nodes holds names or addresses; empty means all nodes that have the topic.
type Action struct {
	Kind    Kind     `json:"kind"`
	Topic   string   `json:"topic,omitempty"`
	Channel string   `json:"channel,omitempty"`
	Nodes   []string `json:"nodes,omitempty"`

	// Delete makes a tombstone also delete the topic on its nodes.
	Delete bool `json:"delete,omitempty"`

	// Body is the message to publish, in UTF-8 or, with Base64, in base64. The audit log has only its
	// size.
	Body string `json:"body,omitempty"`

	Base64 bool `json:"base64,omitempty"`

	// Defer delays a published message, in nanoseconds.
	Defer time.Duration `json:"defer,omitempty"`

	// Due is the new due time of a rescheduled job.
	Due time.Time `json:"due,omitzero"`

	// IDs chooses messages by their ids.
	IDs []string `json:"ids,omitempty"`

	// Timestamps tells messages with equal ids apart. If it is given, it has the timestamp for each
	// of IDs, in their order.
	Timestamps []time.Time `json:"timestamps,omitempty"`

	// To names the topic to which messages are moved.
	To string `json:"to,omitempty"`

	// From is where a replay begins: start, end, a duration before now, a time, or the id of a
	// message.
	From string `json:"from,omitempty"`

	// Skip lets a replay drop the waiting messages that are older than From. Without it, only a replay
	// from the end does so.
	Skip bool `json:"skip,omitempty"`

	// Interrupt makes a cancel, or a drop by ids, also stop the workers that run the job over HTTP.
	Interrupt bool `json:"interrupt,omitempty"`

	// Client is the remote address of a connection.
	Client string `json:"client,omitempty"`

	// Pattern names the topics or channels of a policy.
	Pattern string `json:"pattern,omitempty"`

	// Policy has the values to set, by the name of their setting.
	Policy policy.Policy `json:"policy,omitempty"`

	// Unset has the names of settings to remove from a policy.
	Unset []string `json:"unset,omitempty"`

	// Name appears only in events. It is a subject of another kind, such as a user, an option or a
	// job.
	Name string `json:"name,omitempty"`

	Drain DrainOptions `json:"-"`

	// asNsqadmin is set for a create through nsqadmin's API. That only registers a new topic with
	// lookups, and puts it on no node.
	asNsqadmin bool

	// origin is TOPIC or TOPIC:CHANNEL if a send-back takes only the letters from there.
	origin string
}

// DrainOptions holds what only the command can choose for a drain.
type DrainOptions struct {
	// Wait is how long consumers may take messages before the rest is moved, such as "30s". Empty
	// means the node's default.
	Wait string

	// Timeout is the drain's time limit, in the same form.
	Timeout string

	// Stop makes the node exit once it is empty.
	Stop bool
}

// Result is the result of an action.
type Result struct {
	Action Action `json:"action"`

	// OK is set if the action succeeded on all nodes.
	OK bool `json:"ok"`

	// Complete is set instead of OK if all that was asked is done without the other nodes: they have
	// none of the messages, or apply the change when they return.
	Complete bool `json:"complete,omitempty"`

	// Partial is set instead if only nodes that are down were left out, and may have further messages.
	// If all of those were stopped cleanly, OK is set too.
	Partial bool `json:"partial,omitempty"`

	// Summary describes the result in words.
	Summary string `json:"summary"`

	// Nodes has a result for each target node, including unreachable ones.
	Nodes []NodeResult `json:"nodes"`

	// Plan says what the action takes away.
	Plan api.Plan `json:"plan"`

	// Policy has the settings before and after an action on a policy. It is absent for other actions.
	Policy *api.PolicyChange `json:"policy,omitempty"`

	// Unchanged is set if the action had nothing to do, because its queue or its message was there already.
	Unchanged bool `json:"-"`

	// Job is the whole id of the job that was cancelled or rescheduled.
	Job string `json:"-"`
}

// NodeResult is the result on one node.
type NodeResult struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	OK      bool   `json:"ok"`

	// Text describes the success or the error in words.
	Text string `json:"text"`

	// Status is the HTTP status with which the node has refused the action. It is absent after a success,
	// and if the node gave no answer.
	Status int `json:"status,omitempty"`

	TookMs float64 `json:"took_ms"`

	// Away is set if the node is down, and was not called.
	Away bool `json:"away,omitempty"`

	// Lookups is set if the call went to the node's lookup API, which acts for the whole mesh.
	Lookups bool `json:"lookups,omitempty"`

	// Messages counts those that were requeued, released, retried, moved, dropped or replayed there.
	Messages int64 `json:"messages,omitempty"`

	// stock is set for a stock nsqd, which does not catch up on changes that it has missed.
	stock bool

	err error

	// unchanged is set if Text says why there was nothing to do. That is then the summary too.
	unchanged bool

	// note is added to the notes of the action's plan, unless it is empty.
	note string

	// job is the id of the job that is cancelled or rescheduled, as opposed to that of its message.
	job string

	// skipped counts the undelivered messages that a replay has moved past.
	skipped int64

	// dropped is the node's report of a delete or an empty. actualPlan adds it up, and clears it.
	dropped api.Dropped

	// policy is the node's report of a change of a policy, or nil.
	policy *api.PolicyChange

	// answer is the body of the node's response, which Answer decodes. Only some actions keep it.
	answer string
}

// AuditEntry is an action performed through a node, or an event.
type AuditEntry struct {
	// When is by the clock of the node in Via.
	When time.Time `json:"when"`

	// Who names the user. It is empty without a login.
	Who string `json:"who"`

	// From is the address of the request's sender.
	From string `json:"from"`

	// Via names the node that recorded the entry.
	Via string `json:"via"`

	Action Action `json:"action"`
	Result Result `json:"result"`

	// Through says how a change came about, such as HTTP and the user agent. It is absent for the web
	// UI and its API.
	Through string `json:"through,omitempty"`

	// Rollout is an id that all steps of one `nsqmesh apply` share.
	Rollout string `json:"rollout,omitempty"`

	// crash has the details of a Crashed event, or is nil. They are saved, but not served with the event,
	// because every user sees that, and they name topics.
	crash *api.Crash
}

// Kinds that describe an event on Nodes[0] rather than a user's action.
const (
	Joined  Kind = "joined"
	Started Kind = "started"

	// Crashed means that the node has started again without a clean stop.
	Crashed Kind = "crashed"

	Stopped Kind = "stopped"

	// Died means that the node no longer answers gossip.
	Died Kind = "died"

	Upgraded Kind = "upgraded"

	// Drained means that the node was drained, and left the mesh.
	Drained Kind = "drained"

	// HistoryRemoved means that retained messages of Topic were removed early, because the disk was
	// nearly full.
	HistoryRemoved Kind = "history-removed"
)

// Audit lists the actions taken through all nodes, the latest first.
type Audit struct {
	Coverage

	// Entries has the actions of the web UI and its API.
	Entries []AuditEntry `json:"entries"`

	// Events has node events, and changes made through the HTTP APIs.
	Events []AuditEntry `json:"events"`
}
