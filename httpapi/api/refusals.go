package api

// Reason says why a publish is refused. Later releases may add more.
type Reason string

// The state of a topic or of the mesh refuses any message.
const (
	// RefusedFull means that the topic has reached max-depth or max-bytes.
	RefusedFull Reason = "full"

	// RefusedDiskFull means that the node's disk is full, and no other node has room.
	RefusedDiskFull Reason = "disk-full"

	// RefusedDiskFailed means that a write to the disk has failed.
	RefusedDiskFailed Reason = "disk-failed"

	// RefusedNoQuorum means that too few nodes are up for a replicated topic.
	RefusedNoQuorum Reason = "no-quorum"

	// RefusedNoHome means that the home of a topic with key, dedupe, replace, unique or schedule is unavailable.
	RefusedNoHome Reason = "home"

	// RefusedRestoring means that the topic is being restored from a backup.
	RefusedRestoring Reason = "restoring"

	// RefusedDraining means that the node is being drained, and no other node takes the message.
	RefusedDraining Reason = "draining"

	// RefusedExiting means that the node is stopping, or the topic is being deleted.
	RefusedExiting Reason = "exiting"
)

// The publish itself is at fault.
const (
	// RefusedUnknownTopic means that the topic does not exist, and auto-create is false.
	RefusedUnknownTopic Reason = "unknown-topic"

	// RefusedTooManyTopics means that a new topic would exceed max-topics.
	RefusedTooManyTopics Reason = "too-many-topics"

	// RefusedMissingField means that the body lacks a field of require-fields.
	RefusedMissingField Reason = "missing-field"

	// RefusedInvalid means that the message is empty, too big, malformed, or deferred for too long.
	RefusedInvalid Reason = "invalid"

	// RefusedDenied means that the publisher lacks credentials, a right or TLS. Over HTTP it also counts
	// a user's limit of connections, and an authorization server that fails.
	RefusedDenied Reason = "denied"
)

// TopicRefusal says why a node refuses publishes to a topic, or has lately. Those that it forwards to another node are not refused.
type TopicRefusal struct {
	Topic  string `json:"topic"`
	Reason Reason `json:"reason"`

	// Text explains the reason to a person.
	Text string `json:"text"`

	// Now is set if even the smallest message would be refused at this moment.
	Now bool `json:"now"`

	// Lately counts the refused publishes. It begins again after a minute without any.
	Lately int64 `json:"lately"`
}
