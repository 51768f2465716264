package httpapi

import (
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// The routes for lookups, members and policies.
var (
	consistentArg = openapi.Switch("consistent", "first wait for all that the catalog group has committed; not in NSQ")
	patternArg    = openapi.Text("pattern", "TOPIC or TOPIC:CHANNEL, with * for any characters").Required()
	previewArg    = openapi.Switch("preview", "change nothing")

	opLookup = openapi.Operation{
		ID: "lookup", Route: "GET /lookup", Tag: openapi.Lookups, Stock: true,
		Summary: "The nodes at which to consume a topic, and its channels",
		Details: "These are the nodes that have the topic, and a permanent node if only sidecars do. A request to the " +
			"host of an `--external-address` gets that address for all nodes that the relay can serve. Its `http_port` is 0 " +
			"if it stands for another node with the topic.",
		Args: []openapi.Arg{
			topicArg,
			openapi.Text("for", "`publish` lists the nodes that take its messages, the nearest first, even if nobody has "+
				"it, and `inspect` exactly those that have it; not in NSQ", "publish", "inspect"),
			consistentArg,
		},
		Answer: api.Lookup{},
		Errors: openapi.Errors{400: "NO_AUTHORITY, for `consistent` without a catalog group", 404: "TOPIC_NOT_FOUND", 503: "NO_QUORUM"},
	}
	opLookupTopics = openapi.Operation{
		ID: "lookupTopics", Route: "GET /topics", Tag: openapi.Lookups, Stock: true,
		Summary: "The names of all topics",
		Args:    []openapi.Arg{consistentArg},
		Answer:  api.Lookup{},
		Errors:  openapi.Errors{400: "NO_AUTHORITY, for `consistent` without a catalog group", 503: "NO_QUORUM"},
	}
	opLookupNodes    = opLookupTopics.Like("lookupNodes", "GET /nodes", "All nodes, with their topics")
	opLookupChannels = openapi.Operation{
		ID: "lookupChannels", Route: "GET /channels", Tag: openapi.Lookups, Stock: true,
		Summary: "The names of a topic's channels",
		Args:    []openapi.Arg{topicArg, consistentArg},
		Answer:  api.Lookup{},
		Errors:  opLookupTopics.Errors,
	}
	opWatch = openapi.Operation{
		ID: "watch", Route: "GET /watch", Tag: openapi.Lookups,
		Summary: "Changes of lookups, as server-sent events",
		Details: "The event `snapshot` has everything, and `change` what is different. Changes within 50 ms may come as one. After five seconds " +
			"without a change the node sends a comment, to show that it is alive.",
		Args: []openapi.Arg{
			openapi.Text("topic", "only these; an empty one leaves only the publishers").Repeated(),
			openapi.Text("for", "exactly the nodes that have each topic, under their own addresses", "inspect"),
			openapi.Text("since", "the token to resume from; one of another node or from long ago gives a snapshot"),
			openapi.Header("Last-Event-ID", "the same as since"),
			openapi.Text("wait", "answer once, as JSON, at the first change or after this time; at most 5m"),
		},
		Answer: openapi.Either{watchEvent{}, openapi.Media{Type: "text/event-stream", Of: watchEvent{}}},
	}
	opTombstone = openapi.Operation{
		ID: "tombstone", Route: "POST /topic/tombstone", Tag: openapi.Lookups, Stock: true,
		Summary: "Hide a node from the lookups of a topic for a while",
		Args:    []openapi.Arg{topicArg, openapi.Text("node", "HOST:PORT of its HTTP API").Required()},
		Errors:  openapi.Errors{503: "NO_QUORUM, if that node is alive and has not confirmed within a second"},
	}
	opUntombstone = openapi.Operation{
		ID: "untombstone", Route: "POST /topic/untombstone", Tag: openapi.Lookups,
		Summary: "Remove a tombstone that was set on this node",
		Args:    opTombstone.Args,
	}
	opListRegistrations = openapi.Operation{
		ID: "listRegistrations", Route: "GET /debug", Tag: openapi.Debugging, Stock: true,
		Summary: "All registrations",
		Answer:  map[string][]api.Registration{},
	}
	opListMembers = openapi.Operation{
		ID: "listMembers", Route: "GET /mesh", Tag: openapi.Members,
		Summary: "The members and their status",
		Args:    []openapi.Arg{openapi.Switch("compare", "ask whether their registries agree; true by default")},
		Answer:  api.Mesh{},
	}
	opForgetMember = openapi.Operation{
		ID: "forgetMember", Route: "POST /mesh/forget", Tag: openapi.Members,
		Summary: "Forget a member that is gone for good",
		Args:    []openapi.Arg{openapi.Text("node", "name, id or gossip address").Required()},
		Errors:  openapi.Errors{404: "NODE_NOT_FOUND", 409: "NODE_ALIVE", 503: "EXITING"},
	}
	opGetRaft = openapi.Operation{
		ID: "getRaft", Route: "GET /raft", Tag: openapi.Members,
		Summary: "The catalog group",
		Answer:  api.Raft{},
	}
	opTransferRaft = openapi.Operation{
		ID: "transferRaft", Route: "POST /raft/transfer", Tag: openapi.Members,
		Summary: "Give the catalog group another leader",
		Args:    []openapi.Arg{openapi.Text("to", "a voter; any by default")},
		Errors:  openapi.Errors{409: "RAFT_REFUSED", 503: "NO_QUORUM"},
	}
	opRemoveFromRaft = openapi.Operation{
		ID: "removeFromRaft", Route: "POST /raft/remove", Tag: openapi.Members,
		Summary: "Remove a server from the catalog group",
		Args:    []openapi.Arg{openapi.Text("server", "its name or id").Required()},
		Errors:  openapi.Errors{409: "RAFT_REFUSED", 503: "NO_QUORUM"},
	}
	opSnapshotRaft = openapi.Operation{
		ID: "snapshotRaft", Route: "POST /raft/snapshot", Tag: openapi.Members,
		Summary: "Take a snapshot of the catalog",
		Errors:  openapi.Errors{409: "RAFT_REFUSED", 503: "NO_QUORUM"},
	}
	opTurnRaftOff      = opSnapshotRaft.Like("turnRaftOff", "POST /raft/off", "Decide by gossip instead of the catalog group")
	opTurnRaftOn       = opSnapshotRaft.Like("turnRaftOn", "POST /raft/on", "Let the catalog group decide again")
	opListNodePolicies = openapi.Operation{
		ID: "listNodePolicies", Route: "GET /policy", Tag: openapi.Policies,
		Summary: "The policies in force on this node, the most general first",
		Args: []openapi.Arg{
			openapi.Text("topic", "only those of this topic and its channels"),
			openapi.Text("channel", "only those of this channel"),
		},
		Answer: api.Policies{},
	}
	opChangePolicy = openapi.Operation{
		ID: "changePolicy", Route: "POST /policy/change", Tag: openapi.Policies,
		Summary: "Change some settings of a policy, on all nodes",
		Details: "The body has the settings, and null removes one: `{\"max-depth\": 1000, \"retain\": null}`.",
		Args:    []openapi.Arg{patternArg, previewArg},
		Body:    map[string]any{},
		Answer:  api.PolicyChange{},
		Errors:  openapi.Errors{400: "INVALID_POLICY", 404: "POLICY_NOT_FOUND", 503: "NO_QUORUM"},
	}
	opSetPolicy    = opChangePolicy.Like("setPolicy", "POST /policy/set", "Replace a policy, except the settings that clients rely on")
	opDeletePolicy = openapi.Operation{
		ID: "deletePolicy", Route: "POST /policy/delete", Tag: openapi.Policies,
		Summary: "Delete a policy of the mesh",
		Args:    []openapi.Arg{patternArg, previewArg},
		Answer:  api.PolicyChange{},
		Errors:  opChangePolicy.Errors,
	}
	opPreviewPolicy = openapi.Operation{
		ID: "previewPolicy", Route: "POST /policy/preview", Tag: openapi.Policies, AllowsPreview: true,
		Summary: "Answer as a change would, and change nothing",
		Args:    []openapi.Arg{patternArg, openapi.Text("action", "change by default", "change", "set", "delete")},
		Body:    map[string]any{},
		Answer:  api.PolicyChange{},
		Errors:  opChangePolicy.Errors,
	}
)

// watchEvent describes an event of /watch for OpenAPI. A watcher builds the same JSON from encoded parts.
type watchEvent struct {
	// Token resumes the watch after this event, as the parameter since.
	Token string `json:"token"`

	// Snapshot is set if Topics has all watched topics, and not only the changed ones.
	Snapshot bool `json:"snapshot"`

	Topics []struct {
		Topic   string `json:"topic"`
		Deleted bool   `json:"deleted"`
		api.Lookup
	} `json:"topics"`

	// Publishers lists the nodes that accept publishes, the nearest first. It is present in a
	// snapshot, and when it has changed.
	Publishers []api.Producer `json:"publishers"`

	// Stopping is set if the node lists its external address in the place of other nodes, and is stopping.
	// Ask another lookup then, but keep the connections that have running jobs.
	Stopping bool `json:"stopping,omitempty"`
}
