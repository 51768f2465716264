// Package api defines the JSON documents of the HTTP APIs: the parts of a node fill them in, the server encodes them, and admin, the
// tools and other clients decode them. Fields are in the order in which stock NSQ sends them; a stock daemon omits those that it
// does not know.
package api

// Error is the body of every answer that is not 200, except for the plain-text endpoints.
type Error struct {
	Message   string `json:"message"`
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
	Rules []PolicyRule `json:"rules"`
}

// PolicyRule sets a policy for the topics that match a pattern.
type PolicyRule struct {
	Pattern string            `json:"pattern"`
	Policy  map[string]string `json:"policy"`
	Source  string            `json:"source"` // mesh or file
}

// Refusal is the answer with status 401 or 403 to a request that lacks a right.
type Refusal struct {
	Message string   `json:"message"` // UNAUTHORIZED or FORBIDDEN
	Reasons []string `json:"reasons"` // the missing right, in words
}
