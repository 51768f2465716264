package nodehttp

// The paths by which a command reaches the whole mesh. Every HTTP port of a node has them.
const (
	API = "/api/v1"

	// EntryPath answers with an Entry, and needs no login.
	EntryPath = API + "/entry"

	// LookupdPath is followed by a path of the node's lookup API.
	LookupdPath = API + "/via/lookupd"

	// NsqdPath is followed by Self or a member's HTTP address, and a path of that node's nsqd API.
	NsqdPath = API + "/via/nsqd/"

	// TCPPath upgrades the connection to TCPProtocol.
	TCPPath = API + "/via/tcp"

	Self        = "self"
	TCPProtocol = "nsq"
)

const (
	// FreshHeader asks for an answer that comes from no cache. Its value is how long to wait for each node, such as 5s.
	FreshHeader = "Nsqmesh-Fresh"

	// NotPassed is the message of a node that has not passed a request on, and NoAnswer that of one that has, without result.
	NotPassed = "NOT_PASSED"
	NoAnswer  = "NO_ANSWER"
)

// The kinds of HTTP ports.
const (
	NsqdPort    = "nsqd"
	LookupdPort = "lookupd"
	PagesPort   = "pages"
)

// Entry describes the port that a command has reached.
type Entry struct {
	// Port is the kind of port: "nsqd", "lookupd" or "pages".
	Port string `json:"port"`

	// HTTPSPort serves the same API with TLS, so tokens belong there. It is absent if there is none.
	HTTPSPort int `json:"https_port,omitempty"`

	// Instead is the HTTP address of the node's nsqd API. It is present only if this port serves just
	// a part of the API, because it lacks TLS.
	Instead string `json:"instead,omitempty"`

	// Stranger is set if other nodes refuse the requests that this node makes on behalf of a user.
	// Only check=true finds that out.
	Stranger bool `json:"stranger,omitempty"`

	// Node is the node's name.
	Node string `json:"node,omitempty"`

	// NsqdHTTPSPort is the HTTPS port of the node's nsqd API, if any. Tokens belong there unless
	// there is an HTTPSPort.
	NsqdHTTPSPort int `json:"nsqd_https_port,omitempty"`

	// TLSRequired is set if the node has --tls-required=true.
	TLSRequired bool `json:"tls_required,omitempty"`

	// NoLogins is set if nobody logs in at the node, so that it has no use for a token.
	NoLogins bool `json:"no_logins,omitempty"`
}
