package httpapi

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// The routes about one node.
var (
	opGetInfo = openapi.Operation{
		ID: "getInfo", Route: "GET /info", Tag: openapi.Node, Stock: true,
		Summary: "Version, addresses and limits",
		Details: "The lookup port has only `version` and `https_port`.",
		Answer: struct {
			api.Info
			HTTPSPort int `json:"https_port"`
		}{},
	}
	opGetStats = openapi.Operation{
		ID: "getStats", Route: "GET /stats", Tag: openapi.Node, Stock: true,
		Summary: "Counters of topics, channels and clients",
		Args: []openapi.Arg{
			openapi.Text("format", "text by default", "text", "json"),
			openapi.Text("topic", "only this topic"),
			openapi.Text("channel", "only this channel"),
			openapi.Switch("include_clients", "true by default"),
			openapi.Switch("include_mem", "true by default"),
			openapi.Switch("holding", "only topics with messages; not in NSQ"),
			openapi.Switch("journals", "also the replicated journals that the counters include or lack; not in NSQ"),
			openapi.Text("since", "only topics that have changed since an answer's `cursor`, which an empty value asks for; not in NSQ"),
		},
		Answer: openapi.Either{api.Stats{}, openapi.PlainText},
	}
	opCheckLive = openapi.Operation{
		ID: "checkLive", Route: "GET /health/live", Tag: openapi.Node,
		Summary: "Answer as long as the process does",
		Answer:  api.Health{},
	}
	opCheckReady = openapi.Operation{
		ID: "checkReady", Route: "GET /health/ready", Tag: openapi.Node,
		Summary: "Say whether the node should get clients",
		Answer:  api.Health{},
		Errors:  openapi.Errors{503: "It is not ready, and `reasons` says why"},
	}
	opGetMetrics = openapi.Operation{
		ID: "getMetrics", Route: "GET /metrics", Tag: openapi.Node,
		Summary: "Metrics for Prometheus",
		Answer:  openapi.PlainText,
	}
	opGetVitals = openapi.Operation{
		ID: "getVitals", Route: "GET /vitals", Tag: openapi.Node,
		Summary: "Memory, disk and connections of the process, cheap enough to poll",
		Args:    []openapi.Arg{openapi.Switch("refusals", "also the topics that refuse publishes, for which it may ask other nodes")},
		Answer:  api.Vitals{},
	}
	opGetNodeDisk = openapi.Operation{
		ID: "getNodeDisk", Route: "GET /disk", Tag: openapi.Node,
		Summary: "What fills the data directory, in bytes by topic",
		Args:    []openapi.Arg{openapi.Text("topic", "only this topic")},
		Answer:  api.Disk{},
	}
	opListJournals = openapi.Operation{
		ID: "listJournals", Route: "GET /journals", Tag: openapi.Node,
		Summary: "The replicas on this node: which node leads, and which replicas are missing",
		Answer:  api.Journals{},
	}
	opGetNodeHistory = openapi.Operation{
		ID: "getNodeHistory", Route: "GET /history", Tag: openapi.Node,
		Summary: "Past depths, rates and latencies of this node",
		Args: []openapi.Arg{
			openapi.Text("of", "TOPIC, TOPIC:CHANNEL, or empty for all").Repeated(),
			openapi.Text("span", "hour by default", "hour", "day"),
			openapi.Number("points", "the most values of a series"),
		},
		Answer: api.History{},
	}
	opStartDrain = openapi.Operation{
		ID: "startDrain", Route: "POST /drain", Tag: openapi.Node,
		Summary: "Move all messages to other nodes, and end this one",
		Details: "It answers at once.",
		Args: []openapi.Arg{
			openapi.Text("wait", "the time for consumers, such as 10s"),
			openapi.Text("timeout", "the time for the whole drain"),
			openapi.Switch("stay", "keep the node running"),
		},
		Answer: api.Drain{},
		Errors: openapi.Errors{409: "IS_HOME"},
	}
	opGetDrain = openapi.Operation{
		ID: "getDrain", Route: "GET /drain", Tag: openapi.Node,
		Summary: "The progress of a drain",
		Answer:  api.Drain{},
	}
	opCancelDrain = openapi.Operation{
		ID: "cancelDrain", Route: "POST /drain/cancel", Tag: openapi.Node,
		Summary: "Make it an ordinary node again",
		Answer:  api.Drain{},
		Errors:  openapi.Errors{409: "NOT_DRAINING", 503: "LEAVING"},
	}
	opListProfiles = openapi.Operation{
		ID: "listProfiles", Route: "GET /debug/pprof/", Tag: openapi.Debugging, Stock: true,
		Summary: "The index of Go's profiles",
		Answer:  openapi.Anything,
	}
	opListLookupProfiles = opListProfiles.Like("listLookupProfiles", "GET /debug/pprof", "The index of Go's profiles")
	opResolveSymbols     = openapi.Operation{
		ID: "resolveSymbols", Route: "POST /debug/pprof/symbol", Tag: openapi.Debugging, Stock: true,
		Summary: "Name the functions at program counters",
		Body:    openapi.PlainText,
		Answer:  openapi.PlainText,
	}
	opSetBlockRate = openapi.Operation{
		ID: "setBlockRate", Route: "PUT /debug/setblockrate", Tag: openapi.Debugging, Stock: true,
		Summary: "Set the rate of the block profile",
		Args:    []openapi.Arg{openapi.Number("rate", "nanoseconds of blocking for each sample; 0 is off").Required()},
	}
	opFreeMemory = openapi.Operation{
		ID: "freeMemory", Route: "POST /debug/freememory", Tag: openapi.Debugging, Stock: true,
		Summary: "Return free memory to the operating system",
	}
	opGetHistoryBase = openapi.Operation{
		ID: "getHistoryBase", Route: "GET /history/base", Tag: openapi.Internal,
		Summary: "Earlier counters, from which the web UI works out rates",
		Answer:  api.HistoryBase{},
	}
	opGetTrends = openapi.Operation{
		ID: "getTrends", Route: "GET /history/trends", Tag: openapi.Internal,
		Summary: "How the depths of channels develop",
		Answer:  api.Trends{},
	}
	opGetNodeAudit = openapi.Operation{
		ID: "getNodeAudit", Route: "GET /audit", Tag: openapi.Internal,
		Summary: "The actions and events that this node has recorded",
		Args: []openapi.Arg{
			openapi.Text("keys_unless", "lists keys in the place of entries, or only their sum if it is this one, in base 36"),
			openapi.Text("only", "the keys of the entries to return, in base 36 and with dots between them"),
			openapi.Text("routine", "false leaves out the starts and stops of other nodes", "true", "false"),
		},
		Answer: new(any),
	}
	opGetRemembered = openapi.Operation{
		ID: "getRemembered", Route: "GET /remembered", Tag: openapi.Internal,
		Summary: "The last counters that this node has of another",
		Args:    []openapi.Arg{openapi.Text("node", "its HTTP address").Required(), openapi.Text("id", "its id, which takes precedence")},
		Answer:  map[string]any{},
		Errors:  openapi.Errors{404: "NODE_NOT_FOUND"},
	}
	opGetNodeDefinition = openapi.Operation{
		ID: "getNodeDefinition", Route: "GET /definition", Tag: openapi.Internal,
		Summary: "What /api/v1/definition answers",
		Answer:  api.Export{},
		Errors:  openapi.Errors{503: "NO_QUORUM"},
	}
	opCompareDefinition = openapi.Operation{
		ID: "compareDefinition", Route: "POST /definition/compare", Tag: openapi.Internal, AllowsPreview: true,
		Summary: "Compare the mesh with a definition, for /api/v1/definition/plan",
		Body:    api.Wanted{},
		Answer:  api.Comparison{},
		Errors:  openapi.Errors{503: "NO_QUORUM"},
	}
	opGetBackupState = openapi.Operation{
		ID: "getBackupState", Route: "GET /backup", Tag: openapi.Internal,
		Summary: "This node's view of members, policies and topics, and the sequences of durable messages that it leads",
		Args:    []openapi.Arg{openapi.Text("hold", "keep them as they are now, under the name BACKUP.SURVEY")},
		Answer:  map[string]any{},
		Errors:  openapi.Errors{400: "INVALID_HOLD"},
	}
	opHoldBackup = openapi.Operation{
		ID: "holdBackup", Route: "POST /backup/hold", Tag: openapi.Internal,
		Summary: "Keep what a backup holds for two more minutes",
		Args:    []openapi.Arg{openapi.Text("backup", "its name").Required(), openapi.Switch("release", "keep it no longer")},
	}
	opNoteBackup = openapi.Operation{
		ID: "noteBackup", Route: "POST /backup/done", Tag: openapi.Internal,
		Summary: "Note that a complete backup is stored, or that one has failed",
		Args:    []openapi.Arg{openapi.Text("age", "how long ago it began; required without error"), openapi.Text("error", "why it has failed")},
	}
	opReadBackupPage = openapi.Operation{
		ID: "readBackupPage", Route: "GET /backup/messages", Tag: openapi.Internal,
		Summary: "Messages of one sequence, in the format of a backup",
		Args: []openapi.Arg{
			openapi.Text("journal", "as /backup lists it").Required(),
			openapi.Text("stream", "as /backup lists it").Required(),
			openapi.Text("hold", "as given to /backup"),
			openapi.Number("first", "number of a message"),
			openapi.Number("last", "number of a message"),
			openapi.Number("bytes", "the size at which the page ends"),
		},
		Answer: openapi.Anything,
		Errors: openapi.Errors{503: "READ_FAILED"},
	}
	opRestoreBatch = openapi.Operation{
		ID: "restoreBatch", Route: "POST /restore", Tag: openapi.Internal,
		Summary: "Store a batch of a backup in an existing topic, with its ids",
		Args: []openapi.Arg{
			openapi.Switch("log", "store each message once, for the channels that it names"),
			openapi.Text("channel", "for this channel alone"),
			openapi.Switch("history", "only as retained messages"),
		},
		Body:   openapi.Bytes,
		Errors: openapi.Errors{503: "NOT_STORED; STORE_FAILED if it may be stored"},
	}
)

func opProfile(name string) openapi.Operation {
	return opListProfiles.Like("pprof"+strings.ToUpper(name[:1])+name[1:], "GET "+pprofPath+name, "`"+name+"` of Go's net/http/pprof, with its arguments")
}
