package api

// Reason says why a publish is refused. Later releases may add more.
type Reason string

// The state of a topic or of the mesh refuses any message.
const (
	RefusedFull       Reason = "full"        // max-depth or max-bytes
	RefusedDiskFull   Reason = "disk-full"   // and no other node has room
	RefusedDiskFailed Reason = "disk-failed" // a write has failed
	RefusedNoQuorum   Reason = "no-quorum"   // too few nodes for a replicated topic
	RefusedNoHome     Reason = "home"        // of a topic with key, dedupe, replace or schedule
	RefusedRestoring  Reason = "restoring"
	RefusedDraining   Reason = "draining" // and no other node takes it
	RefusedExiting    Reason = "exiting"  // the node stops, or the topic is being deleted
)

// The publish itself is at fault.
const (
	RefusedUnknownTopic  Reason = "unknown-topic"   // auto-create is false
	RefusedTooManyTopics Reason = "too-many-topics" // max-topics
	RefusedMissingField  Reason = "missing-field"   // require-fields
	RefusedInvalid       Reason = "invalid"         // empty, too big, malformed, or deferred too long
	RefusedDenied        Reason = "denied"          // it lacks credentials, a right or TLS
)

// TopicRefusal says why a node refuses publishes to a topic, or has lately. Those that it forwards to another node are not refused.
type TopicRefusal struct {
	Topic  string `json:"topic"`
	Reason Reason `json:"reason"`
	Text   string `json:"text"`   // human-readable
	Now    bool   `json:"now"`    // even the smallest message would be refused at this moment
	Lately int64  `json:"lately"` // refused publishes since the last minute without any
}
