// Package api defines the JSON documents of the HTTP APIs: the parts of a node fill them in, the server encodes them, and admin, the
// tools and other clients decode them. Fields are in the order in which stock NSQ sends them; a stock daemon omits those that it
// does not know.
//
//	resp, err := http.Get("http://10.0.0.1:4151/stats?format=json")
//	var stats api.Stats
//	err = json.NewDecoder(resp.Body).Decode(&stats)
//
// /api/v1/openapi.json lists the paths. The exported API of this package is stable: programs that use it keep working with later releases.
package api

// Error is the body of every answer that is not 200, except for the plain-text endpoints.
type Error struct {
	Message   string `json:"message"`
	Reason    string `json:"reason,omitempty"`     // why a node that is not stopping cannot store a publish, if Message is EXITING
	HTTPSPort int    `json:"https_port,omitempty"` // where to ask instead, if Message is TLS_REQUIRED
}

// QuietAgent is the user agent of programs that poll nodes about every second. Nodes log their requests at the debug level.
const QuietAgent = "nsqmesh-admin"

// Health is the answer of /health/live and /health/ready.
type Health struct {
	Status  string   `json:"status"`  // live, ready or not ready
	Reasons []string `json:"reasons"` // why the node is not ready
}

// Policies is the answer of /policy, the most general policy first.
type Policies struct {
	Rules     []PolicyRule    `json:"rules"`
	Abilities []string        `json:"abilities,omitempty"` // a fixed list of parts of policies, which every member knows
	Homes     map[string]Home `json:"homes,omitempty"`     // by topic

	Ignored map[string][]string `json:"ignored"` // by pattern, the settings that this node's release does not know

	Schedules map[string]Schedule `json:"schedules,omitempty"` // by topic
}

// Home says where all publishes of a topic are stored now.
type Home struct {
	At       string `json:"at"`                 // node/ID, or journalN/ID for a journal with N replicas
	Handover string `json:"handover,omitempty"` // how far this node is with a handover, or what holds that up
	Waits    bool   `json:"waits,omitempty"`    // it has been held up for some seconds
}

// PolicyRule sets a policy for the topics or channels that match a pattern.
type PolicyRule struct {
	Pattern string            `json:"pattern"`
	Policy  map[string]string `json:"policy"`
	Source  string            `json:"source"` // mesh or file
}

// PolicyChange is the answer of /policy/set, /policy/change, /policy/delete and /policy/preview.
type PolicyChange struct {
	Pattern   string            `json:"pattern"`
	Before    map[string]string `json:"before"` // empty if there was no policy
	After     map[string]string `json:"after"`  // empty if none is left
	Losses    []PolicyLoss      `json:"losses,omitempty"`
	Uncounted []string          `json:"uncounted,omitempty"` // nodes that did not answer, so that their messages are not in Losses
	Notes     []string          `json:"notes,omitempty"`     // other things that a user may not expect
	Ends      []string          `json:"ends,omitempty"`      // promises to clients that end, such as the order by key
	Doubts    []string          `json:"doubts,omitempty"`    // lists that look mistyped, and what a new field of key, dedupe or replace finds in stored messages, if it looks wrong
}

// PolicyLoss is one way in which a change of a policy removes stored messages or makes them less safe.
type PolicyLoss struct {
	Setting    string   `json:"setting"`
	Messages   int64    `json:"messages"`    // on all nodes, counted for each channel
	Topics     []string `json:"topics"`      // the first five
	TopicCount int      `json:"topic_count"` // of all
	Text       string   `json:"text"`        // all of this in a sentence
}

// Warnings returns the sentences to show before the change is made.
func (c PolicyChange) Warnings() (all []string) { return c.Plan().Warnings() }

// Refusal is the answer with status 401 or 403 to a request that lacks a right.
type Refusal struct {
	Message string   `json:"message"` // UNAUTHORIZED or FORBIDDEN
	Reasons []string `json:"reasons"` // the missing right, in words
}
