package httpapi

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// The routes for stored messages.
const notStored = "NOT_STORED: the messages have left the queue, but may come back"

var (
	peekMaxArg = openapi.Number("max", "messages, 1 to 100; 10 by default. Of a body 64 KiB are shown")
	idsArg     = openapi.Text("id", "only these messages; `ids`, `id[]` and ids in the body are refused").Repeated()
	timesArg   = openapi.Text("timestamp", "tells messages with equal ids apart: one for each `id`, in their order, in Unix nanoseconds").Repeated()
	clientArg  = openapi.Text("client", "only those in flight to this remote address")
	relayedArg = openapi.Switch("relayed", "false leaves out the messages that other nodes store; give it if you call every node, "+
		"or a job may be taken back twice")
	originArg = openapi.Text("origin", "of dead letters, only those from channels that match this pattern").Repeated()
	toArg     = openapi.Text("to", "the topic that gets them").Required()

	opPeekTopic = openapi.Operation{
		ID: "peekTopic", Route: "GET /topic/peek", Tag: openapi.Messages,
		Summary: "Show messages of this node that no channel has yet",
		Args:    []openapi.Arg{topicArg, peekMaxArg, originArg},
		Answer:  api.Peek{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND"},
	}
	opPeekChannel = openapi.Operation{
		ID: "peekChannel", Route: "GET /channel/peek", Tag: openapi.Messages,
		Summary: "Show messages of a channel on this node",
		Args: []openapi.Arg{
			topicArg,
			channelArg,
			peekMaxArg,
			openapi.Text("state", "waiting by default", "waiting", "in_flight", "deferred"),
			originArg,
		},
		Answer: api.Peek{},
		Errors: openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND"},
	}
	opListKeys = openapi.Operation{
		ID: "listKeys", Route: "GET /channel/keys", Tag: openapi.Messages,
		Summary: "List the keys behind which most messages wait on this node",
		Args:    []openapi.Arg{topicArg, channelArg, openapi.Number("max", "keys, 1 to 100; 5 by default")},
		Answer:  api.LongestKeys{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND"},
	}
	opListErrors = openapi.Operation{
		ID: "listErrors", Route: "GET /channel/errors", Tag: openapi.Messages,
		Summary: "List the ten latest different failures of this node's messages in a channel",
		Args:    []openapi.Arg{topicArg, channelArg},
		Answer:  api.Failures{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND"},
	}
	opListTraces = openapi.Operation{
		ID: "listTraces", Route: "GET /channel/traces", Tag: openapi.Messages,
		Summary: "List the latest example of each trace that this node's workers have sent for a channel",
		Args: []openapi.Arg{
			topicArg, channelArg,
			openapi.Text("error", "only the traces with this short error, apart from ids; all by default").Repeated(),
		},
		Answer: api.Traces{},
		Errors: openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND"},
	}
	opLocateMessage = openapi.Operation{
		ID: "locateMessage", Route: "GET /message/peek", Tag: openapi.Messages,
		Summary: "List the queues of this node that have a message, as far as it can read them in a second",
		Args:    []openapi.Arg{openapi.Text("id", "16 hex digits").Required()},
		Answer:  api.Places{},
	}
	opFindMessages = openapi.Operation{
		ID: "findMessages", Route: "GET /messages/find", Tag: openapi.Messages,
		Summary: "Find messages on all nodes, a page at a time",
		Args:    append([]openapi.Arg{scopeArg, originArg}, openapi.SearchArgs...),
		Answer:  api.Found{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND, NODE_NOT_FOUND"},
	}
	opReadMessages = openapi.Operation{
		ID: "readMessages", Route: "GET /messages", Tag: openapi.Messages,
		Summary: "Read what all nodes retain of a topic, by timestamp, one JSON object a line",
		Args: []openapi.Arg{
			topicArg,
			openapi.Text("from", "start, end, a time ago such as 2h, a time, or the id of a message; start by default"),
			openapi.Text("until", "the same; end by default"),
			openapi.Number("max", "lines, 1 to 10000; 1000 by default"),
			openapi.Text("next", "from the header of the page before, in the place of from and until"),
			scopeArg,
			originArg,
		},
		Answer: openapi.Media{Type: "application/x-ndjson", Of: api.KeptMessage{}},
		Headers: []openapi.Arg{
			openapi.Header(api.NextHeader, "for the following page; absent when no more can come"),
			openapi.Header(api.MissingHeader, "the nodes that are left out"),
		},
		Errors: openapi.Errors{404: "TOPIC_NOT_FOUND", 409: "NOT_RETAINED"},
	}
	opReplayChannel = openapi.Operation{
		ID: "replayChannel", Route: "POST /channel/replay", Tag: openapi.Messages,
		Summary: "Move a channel to a point in the retained messages, on all nodes",
		Args: []openapi.Arg{
			topicArg,
			channelArg,
			openapi.Text("from", "start, end, a time ago such as 2h, a time, or the id of a message").Required(),
			openapi.Switch("skip", "drop the waiting messages that are older than from; only from=end does so without it"),
			openapi.Switch("preview", "only say how many messages would come"),
			scopeArg,
		},
		Answer: api.Replay{},
		Errors: openapi.Errors{400: "INVALID_FROM", 404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND", 409: "NOT_RETAINED, WOULD_SKIP"},
	}
	opRequeueInFlight = openapi.Operation{
		ID: "requeueInFlight", Route: "POST /channel/requeue", Tag: openapi.Messages,
		Summary: "Take messages in flight on this node back from their consumers",
		Args:    []openapi.Arg{topicArg, channelArg, idsArg, clientArg, relayedArg},
		Answer:  api.Affected{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND"},
	}
	opReleaseMessages = openapi.Operation{
		ID: "releaseMessages", Route: "POST /channel/release", Tag: openapi.Messages,
		Summary: "Make deferred messages, or those in flight, wait for a consumer now",
		Args:    []openapi.Arg{topicArg, channelArg, idsArg.Required(), relayedArg},
		Answer:  api.Affected{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND"},
	}
	opRescheduleJob = openapi.Operation{
		ID: "rescheduleJob", Route: "POST /reschedule", Tag: openapi.Messages,
		Summary: "Give the job in a message of this node a new delay, unless it has changed",
		Details: "The topic's policy must have replace. Unlike a publish, this revives no job that was cancelled, finished or " +
			"rescheduled, and dedupe does not leave it out. All channels get the job as a new message.",
		Args: []openapi.Arg{
			topicArg,
			openapi.Text("id", "of the message, which must be waiting or deferred").Required(),
			openapi.Number("defer", "milliseconds from now").Required(),
		},
		Answer: api.Rescheduling{},
		Errors: openapi.Errors{
			400: "INVALID_ID, INVALID_DEFER", 404: "TOPIC_NOT_FOUND", 409: "JOB_CHANGED, NO_REPLACE",
			503: "NOT_HOME, DRAINING, RESTORING, NO_QUORUM, EXITING; the job may be rescheduled, and it is safe to ask again",
		},
	}
	opRetryMessages = openapi.Operation{
		ID: "retryMessages", Route: "POST /channel/retry", Tag: openapi.Messages,
		Summary: "End the delays of all messages on this node that wait for a retry",
		Details: "Deferred messages that were never delivered keep their delays.",
		Args:    []openapi.Arg{topicArg, channelArg, openapi.Switch("preview", "only count the messages")},
		Answer:  api.Affected{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND"},
	}
	opMoveInFlight = openapi.Operation{
		ID: "moveInFlight", Route: "POST /channel/move", Tag: openapi.Messages,
		Summary: "Move messages in flight on this node to another topic",
		Args:    []openapi.Arg{topicArg, channelArg, toArg, idsArg, clientArg, originArg},
		Answer:  api.Affected{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND", 500: notStored},
	}
	opMoveFromChannel = openapi.Operation{
		ID: "moveFromChannel", Route: "POST /channel/waiting/move", Tag: openapi.Messages,
		Summary: "Move a channel's waiting messages on this node to another topic",
		Details: "Deferred messages stay, unless `id` names them. A drop then also takes those in flight.",
		Args:    []openapi.Arg{topicArg, channelArg, toArg, idsArg, timesArg, originArg},
		Answer:  api.Affected{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND", 409: "BUSY", 500: notStored},
	}
	opDropFromChannel   = withInterrupt(withdrawFromChannel)
	withdrawFromChannel = openapi.Operation{
		ID: "dropFromChannel", Route: "POST /channel/waiting/drop", Tag: openapi.Messages,
		Summary: "Drop a channel's waiting messages on this node",
		Details: opMoveFromChannel.Details,
		Args:    []openapi.Arg{topicArg, channelArg, idsArg, timesArg, originArg},
		Answer:  api.Affected{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND", 409: "BUSY", 500: notStored},
	}
	opSendBackFromChannel = withdrawFromChannel.Like("sendBackFromChannel", "POST /channel/waiting/return",
		"Send a channel's dead letters on this node back to where they failed")
	opMoveFromTopic = openapi.Operation{
		ID: "moveFromTopic", Route: "POST /topic/waiting/move", Tag: openapi.Messages,
		Summary: "Move a topic's waiting messages on this node to another topic",
		Details: "These wait because the topic is paused or has no channel. Deferred ones go too.",
		Args:    []openapi.Arg{topicArg, toArg, idsArg, timesArg, originArg},
		Answer:  api.Affected{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND", 409: "BUSY", 500: notStored},
	}
	opDropFromTopic = openapi.Operation{
		ID: "dropFromTopic", Route: "POST /topic/waiting/drop", Tag: openapi.Messages,
		Summary: "Drop a topic's waiting messages on this node",
		Details: opMoveFromTopic.Details,
		Args:    []openapi.Arg{topicArg, idsArg, timesArg, originArg},
		Answer:  api.Affected{},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND", 409: "BUSY", 500: notStored},
	}
	opSendBackFromTopic = opDropFromTopic.Like("sendBackFromTopic", "POST /topic/waiting/return",
		"Send a topic's dead letters on this node back to where they failed")
	opDisconnectClient = openapi.Operation{
		ID: "disconnectClient", Route: "POST /client/disconnect", Tag: openapi.Messages,
		Summary: "Close the connections from a remote address",
		Args:    []openapi.Arg{openapi.Text("address", "as /stats shows it").Required()},
		Errors:  openapi.Errors{404: "CONNECTION_NOT_FOUND"},
	}
)

// withInterrupt returns the route as one that can interrupt the running jobs that it names.
func withInterrupt(op openapi.Operation) openapi.Operation {
	op.Args = append(slices.Clone(op.Args), interruptArg)
	return op
}
