package openapi

// The routes that the admin port has in common with the others.
var (
	Ping = Operation{
		ID: "ping", Route: "GET /ping", Tag: Node, Stock: true, Summary: "Answer OK", Answer: PlainText,
		Errors: Errors{500: "On the nsqd port, if the last write to the disk has failed"},
	}
	GetOption = Operation{
		ID: "getOption", Route: "GET /config/{opt}", Tag: Node, Stock: true, Summary: "Read an option, by its name in the config file",
		Details: "The admin port answers only the same host, and admins who are logged in.",
		Answer:  Anything, Errors: Errors{400: "INVALID_OPTION"},
	}
	SetOption = Operation{
		ID: "setOption", Route: "PUT /config/{opt}", Tag: Node, Stock: true,
		Summary: "Change `log_level` or `nsqlookupd_tcp_addresses` until the next start",
		Details: GetOption.Details + " It also accepts `nsqlookupd_http_addresses`, without effect.",
		Body:    PlainText, Answer: Anything, Errors: Errors{400: "INVALID_OPTION, INVALID_VALUE"},
	}
)

// SearchArgs are the arguments of both routes that find messages.
var SearchArgs = []Arg{
	Text("topic", "name or pattern; all by default").Repeated(),
	Text("channel", "only messages that it has"),
	Text("text", "part of the body, with or without JSON's escapes and layout, or the id of a message"),
	Switch("ignore_case", "for text"),
	Switch("nested", "a field in text also matches JSON that is quoted inside a string; needed only if dead is the only state"),
	Text("id", "of the message, of the original of a dead letter, or of a job in a topic with replace or unique"),
	Switch("no_jobs", "id is that of a message, so no body is read for it"),
	Text("any_id", "up to 1000 ids of messages or of the originals of dead letters, with commas"),
	Switch("no_dead", "leave out the dead-letter topics"),
	Switch("no_bodies", "leave out the bodies and the ids of jobs"),
	Switch("attempts", "add the recent attempts of each message, and the worker of one in flight"),
	Switch("workers", "add only the worker of each message in flight"),
	Text("from", "published then or later"),
	Text("until", "published before then"),
	Text("state", "all by default", "waiting", "in_flight", "deferred", "dead", "retained").Repeated(),
	Text("node", "name; all by default").Repeated(),
	Number("max", "messages, 1 to 1000; 100 by default"),
	Text("timeout", "after which the answer has what was found so far; 2s by default, up to 10s"),
	Text("next", "from the page before, whose other arguments stay"),
}

const introduction = "Every node has the HTTP APIs of an nsqd, an nsqlookupd and an nsqadmin. Each operation lists the ports that serve it, " +
	"and `x-stock` marks those that NSQ has too. Arguments go in the URL, also those of a POST. " +
	"Unknown ones are ignored, except that a change which NSQ does not have refuses `preview` with NO_PREVIEW unless it lists that. " +
	"A drop, move, requeue or send-back without ids also refuses the filters of a search that it would ignore, such as `text` and `max`. " +
	"Topics and channels have names of 1 to 64 letters, digits, `.`, `_` and `-`; with `#ephemeral` at the end nothing is kept on disk, " +
	"and the name goes with its last consumer. `x-rights` names what a user needs where a login is required. " +
	"Under /api/v1, nodes that did not answer are named in `missing`, and unknown numbers are null. " +
	"Answers there may be a second old, unless the header `Nsqmesh-Fresh` gives a time to wait for each node, such as 5s."

// failure is the body of an error.
type failure struct {
	// Message is a code such as TOPIC_NOT_FOUND, which a colon and a sentence may follow.
	Message string `json:"message"`

	// Reason gives the cause where NSQ's clients need a bare code.
	Reason string `json:"reason"`

	// Reasons names the missing rights, with the statuses 401 and 403.
	Reasons []string `json:"reasons"`

	// HTTPSPort is the port to ask instead, with TLS_REQUIRED.
	HTTPSPort int `json:"https_port"`
}
