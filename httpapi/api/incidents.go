package api

// Incidents lists what has lately gone wrong, as far as one node has seen it.
type Incidents struct {
	// Crashes has those of the last hour: the node's own, and those of other nodes whose losses it has
	// counted. It is absent if the node keeps no log of events.
	Crashes []Crash `json:"crashes,omitzero"`

	// Lockouts has the clients that the node has turned away in the last two minutes.
	Lockouts []Lockout `json:"lockouts,omitempty"`

	// DiskWait is absent unless a publisher has mostly waited for the disk in the last seconds.
	DiskWait *DiskWait `json:"disk_wait,omitempty"`
}

// DiskWait describes a publisher that awaits each answer, and so pays a slow fsync for each message.
type DiskWait struct {
	// Topic is that of its latest message.
	Topic string `json:"topic"`

	// SyncMs is how long a message has waited for the disk on average.
	SyncMs int64 `json:"sync_ms"`
}

// Crash describes a node that has started again without a clean stop.
type Crash struct {
	Node string `json:"node"`

	// AgoMs is the time since the node came back.
	AgoMs int64 `json:"ago_ms"`

	// StartTime is when the crashed process had started, in Unix seconds. It is absent if nothing was counted.
	StartTime int64 `json:"start_time,omitempty"`

	// Messages counts those that were only in memory when the process was last seen.
	Messages int64 `json:"messages,omitempty"`

	// Queues has the largest losses. An entry without a channel is the total of its topic.
	Queues []Drop `json:"queues,omitempty"`

	// Topics has those with which the node came back. It is absent if they are many, or another node reports the crash.
	Topics []string `json:"topics,omitzero"`
}

// Lockout describes a consumer that a node has turned away, or a client that has failed to log in.
type Lockout struct {
	// Cause is login, unchecked, permission, connections, tls or network. Later releases may add more.
	Cause string `json:"cause"`

	// Host is the client's IP address. It is absent on a Unix socket.
	Host string `json:"host,omitempty"`

	// User is absent if it is not known.
	User string `json:"user,omitempty"`

	// Topic and Channel are absent if the client has not named them.
	Topic   string `json:"topic,omitempty"`
	Channel string `json:"channel,omitempty"`

	// Lately counts the refusals. It begins again after two minutes without any.
	Lately int64 `json:"lately"`
}

// The causes of a Lockout.
const (
	LockoutLogin       = "login"       // the client has sent no valid token
	LockoutUnchecked   = "unchecked"   // no authorization server has answered
	LockoutPermission  = "permission"  // its user lacks a permission
	LockoutConnections = "connections" // its user has too many connections
	LockoutTLS         = "tls"         // it lacks the required TLS
	LockoutNetwork     = "network"     // its address is not trusted, and the port has no login
)
