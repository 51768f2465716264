package nodehttp

// The paths by which a command reaches the whole mesh. Every HTTP port of a node has them.
const (
	API         = "/api/v1"
	EntryPath   = API + "/entry"       // answers with an Entry, and needs no login
	LookupdPath = API + "/via/lookupd" // followed by a path of the node's lookup API
	NsqdPath    = API + "/via/nsqd/"   // followed by Self or a member's HTTP address, and a path of its nsqd API
	TCPPath     = API + "/via/tcp"     // upgrades the connection to TCPProtocol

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
	Port      string `json:"port"`                 // nsqd, lookupd or pages
	HTTPSPort int    `json:"https_port,omitempty"` // of the same API with TLS, where tokens belong
	Instead   string `json:"instead,omitempty"`    // the node's nsqd HTTP address, if this port serves only a part for want of TLS
	Stranger  bool   `json:"stranger,omitempty"`   // with check=true: other nodes do not accept this one's requests in the place of a user's

	Node          string `json:"node,omitempty"`            // its name
	NsqdHTTPSPort int    `json:"nsqd_https_port,omitempty"` // of the node's nsqd API, where tokens belong unless there is an https_port
	TLSRequired   bool   `json:"tls_required,omitempty"`    // the node has --tls-required=true
}
