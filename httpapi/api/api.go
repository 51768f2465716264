// Package api defines the JSON documents of the HTTP APIs: the parts of a node fill them in, the
// server encodes them, and admin, the tools and other clients decode them. Fields are in the order in
// which stock NSQ sends them; a stock daemon omits those that it does not know.
//
//	resp, err := http.Get("http://10.0.0.1:4151/stats?format=json")
//	var stats api.Stats
//	err = json.NewDecoder(resp.Body).Decode(&stats)
//
// A field that is absent in JSON has its zero value in Go. Names such as max-depth, dedupe and replace
// are policy settings, which docs/reference/settings.md describes.
//
// # Where to begin
//
// /api/v1/openapi.json lists the paths. These are the main types of each subject:
//
//   - one node: [Stats], [Info], [Vitals], [Disk], [Drain], [History]
//   - the mesh: [Lookup], [Mesh], [Journals], [Raft], [Users]
//   - stored messages: [Peek], [Found], [Failures], [LongestKeys], [Replay]
//   - workers over HTTP: [Received], [Receipts]
//   - policies and changes: [Policies], [PolicyChange], [Definition], [Plan]
//   - errors: [Error], [Refusal]
//
// The exported API of this package is stable: programs that use it keep working with later releases.
package api

// Error is the body of every answer that is not 200, except for the plain-text endpoints.
type Error struct {
	// Message is a code such as TOPIC_NOT_FOUND, which a colon and a sentence may follow.
	Message string `json:"message"`

	// Reason gives the cause where NSQ's clients need a bare code. With EXITING, it says why a node
	// that is not stopping cannot store a publish.
	Reason string `json:"reason,omitempty"`

	// HTTPSPort is the port to ask instead. It is present only if Message is TLS_REQUIRED.
	HTTPSPort int `json:"https_port,omitempty"`
}

// QuietAgent is the user agent of programs that poll nodes about every second. Nodes log their requests at the debug level.
const QuietAgent = "nsqmesh-admin"

// Health is the answer of /health/live and /health/ready.
type Health struct {
	// Status is "live", "ready" or "not ready".
	Status string `json:"status"`

	// Reasons says why the node is not ready. A node that requires TLS leaves it empty on its plain ports.
	Reasons []string `json:"reasons"`
}

// Policies is the answer of /policy, the most general policy first.
type Policies struct {
	Rules []PolicyRule `json:"rules"`

	// Defaults holds the settings that a topic has unless a rule names them. An ephemeral topic has
	// none, and nor has a node of release 1.2.
	Defaults map[string]string `json:"defaults,omitempty"`

	// Abilities is a fixed list of policy features, which every member supports.
	Abilities []string `json:"abilities,omitempty"`

	// Homes holds the home of each topic that has one, by the topic's name.
	Homes map[string]Home `json:"homes,omitempty"`

	// Ignored lists, for each pattern, the settings that this node's release does not know.
	Ignored map[string][]string `json:"ignored"`

	// Schedules holds the state of each topic that has a schedule, by the topic's name.
	Schedules map[string]Schedule `json:"schedules,omitempty"`

	// ScheduleEntries lists the entries of the topic's schedule, if the request names a topic.
	ScheduleEntries []ScheduleEntry `json:"schedule_entries,omitempty"`
}

// Home says where all publishes of a topic are stored now.
type Home struct {
	// At is "node/ID" for a single node, or "journalN/ID" for a journal with N replicas.
	At string `json:"at"`

	// Handover says how far this node is with moving the topic to another home, or what holds that
	// up. It is absent if there is nothing to report.
	Handover string `json:"handover,omitempty"`

	// Waits is set if the handover has been held up for some seconds.
	Waits bool `json:"waits,omitempty"`
}

// PolicyRule sets a policy for the topics or channels that match a pattern.
type PolicyRule struct {
	// Pattern is TOPIC or TOPIC:CHANNEL, in which * stands for any characters.
	Pattern string `json:"pattern"`

	// Policy maps the names of settings to their values.
	Policy map[string]string `json:"policy"`

	// Source is "mesh" for a policy that all nodes share, or "file" for one in this node's config file.
	Source string `json:"source"`
}

// PolicyChange is the answer of /policy/set, /policy/change, /policy/delete and /policy/preview.
type PolicyChange struct {
	Pattern string `json:"pattern"`

	// Before holds the pattern's settings before the change. It is empty if there was no policy.
	Before map[string]string `json:"before"`

	// After holds the pattern's settings after the change. It is empty if no policy is left.
	After map[string]string `json:"after"`

	// Losses counts the stored messages that the change removes or makes less safe.
	Losses []PolicyLoss `json:"losses,omitempty"`

	// Uncounted names the nodes that did not answer, whose messages are missing from Losses.
	Uncounted []string `json:"uncounted,omitempty"`

	// Notes describes other effects that a user may not expect.
	Notes []string `json:"notes,omitempty"`

	// Ends describes the guarantees that the change ends, such as the order by key.
	Ends []string `json:"ends,omitempty"`

	// Doubts holds warnings that the change may be a mistake: a list looks mistyped, or a new field
	// of key, dedupe, replace or unique does not fit the stored messages.
	Doubts []string `json:"doubts,omitempty"`
}

// PolicyLoss is one way in which a change of a policy removes stored messages or makes them less safe.
type PolicyLoss struct {
	// Setting names the setting that causes the loss.
	Setting string `json:"setting"`

	// Messages counts the affected messages on all nodes, once for each channel that has them.
	Messages int64 `json:"messages"`

	// Topics names the first five affected topics.
	Topics []string `json:"topics"`

	// TopicCount is the number of all affected topics.
	TopicCount int `json:"topic_count"`

	// Text describes the loss in a sentence.
	Text string `json:"text"`
}

// Warnings returns the sentences to show before the change is made.
func (c PolicyChange) Warnings() (all []string) { return c.Plan().Warnings() }

// Refusal is the answer with status 401 or 403 to a request that lacks a right.
type Refusal struct {
	// Message is UNAUTHORIZED or FORBIDDEN. A user with too many connections gets LIMIT_REACHED, with
	// status 429.
	Message string `json:"message"`

	// Reasons describes the missing right or the limit.
	Reasons []string `json:"reasons"`
}
