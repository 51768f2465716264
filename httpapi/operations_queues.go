package httpapi

import (
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// The routes that publish, and that change topics and channels.
var (
	topicArg   = openapi.Text("topic", "name of the topic").Required()
	channelArg = openapi.Text("channel", "name of the channel").Required()
	scopeArg   = openapi.Text("scope", "local is this node alone; not in NSQ", "local", "mesh")
	reportArg  = openapi.Switch("report", "answer with the counters that the queue had on each node; not in NSQ")
	jobIDArg   = openapi.Text("id", "value of the field that replace, unique or the argument field names, without JSON's quotes and escapes; several as in CSV; at most 4,096 bytes").Required()
	fieldArg   = openapi.Text("field", "a JSON pointer such as /id: search any topic for the id in this field; it takes longer the deeper the topic is")
	epochArg   = openapi.Text("producer_epoch", "HEX.NUMBER: a random id of up to 16 hex digits, and how many of its tries were given up; "+
		"a topic with replace or unique then refuses its lower numbers; not in NSQ")

	emptyScopeArg = openapi.Text("scope", "local is this node alone, without the topic's home; not in NSQ", "local")

	opPublish = openapi.Operation{
		ID: "publish", Route: "POST /pub", Tag: openapi.Publishing, Stock: true,
		Summary: "Publish the body as one message",
		Details: "Only `defer` delays it, and takes no unit. As in NSQ, `delay` has no effect here; the node logs a warning.",
		Args: []openapi.Arg{
			topicArg,
			openapi.Number("defer", "milliseconds until it is delivered, less than the policy's message-ttl. At most 366 days or its max-defer, and --max-req-timeout on a topic that is not stored"),
			epochArg,
		},
		Body:   openapi.Bytes,
		Answer: openapi.PlainText,
		Headers: []openapi.Arg{
			openapi.Header("X-Nsqmesh-Duplicates", "how many messages dedupe or unique has left out"),
			openapi.Header("X-Nsqmesh-Duplicate-Positions", "which, as in 0,3-5: from 0, without empty lines. Absent beyond 3,000 bytes"),
			openapi.Header("X-Nsqmesh-Other-Bodies", "how many of them differ from the stored message with their id"),
		},
		Errors: openapi.Errors{
			400: "INVALID_TOPIC, MSG_EMPTY, INVALID_DEFER, INVALID_PRODUCER_EPOCH, MISSING_FIELD",
			404: "TOPIC_NOT_FOUND, by auto-create=false",
			409: "GIVEN_UP, after a later producer_epoch; NEEDS_UPGRADE, for a reserved name beside a node of 1.2",
			413: "MSG_TOO_BIG, BODY_TOO_BIG",
			429: "QUEUE_FULL by a policy, LIMIT_REACHED by a limit",
			503: "DRAINING, RESTORING, NO_QUORUM; EXITING, as in NSQ also if the disk refuses, and `reason` then says why",
		},
	}
	opPublishBatch = openapi.Operation{
		ID: "publishBatch", Route: "POST /mpub", Tag: openapi.Publishing, Stock: true,
		Summary: "Publish each line of the body as a message",
		Details: "An invalid batch stores nothing. After a 503, a part of it may be stored. " +
			"A batch cannot be delayed: as in NSQ, `defer` and `delay` have no effect here, and the node logs a warning.",
		Args: []openapi.Arg{
			topicArg,
			openapi.Switch("binary", "the body is a count and that many messages, each behind its size: 32-bit numbers, big endian"),
			epochArg,
		},
		Body:    openapi.Bytes,
		Answer:  openapi.PlainText,
		Headers: opPublish.Headers,
		Errors: openapi.Errors{
			400: "INVALID_TOPIC, INVALID_PRODUCER_EPOCH, MISSING_FIELD",
			404: opPublish.Errors[404],
			409: opPublish.Errors[409],
			413: "MSG_TOO_BIG, BODY_TOO_BIG; for a binary batch BAD_BODY, BAD_MESSAGE",
			429: opPublish.Errors[429],
			503: opPublish.Errors[503],
		},
	}
	opCancelJob = openapi.Operation{
		ID: "cancelJob", Route: "POST /cancel", Tag: openapi.Publishing,
		Summary: "Remove the unfinished job with an id from all channels",
		Details: "Without field, the topic's policy must have replace or unique. Any node takes the request. A job in flight is not retried.",
		Args:    []openapi.Arg{topicArg, jobIDArg, fieldArg, interruptArg, epochArg},
		Answer:  api.Cancellation{},
		Errors: openapi.Errors{
			400: "INVALID_TOPIC, INVALID_ID, INVALID_FIELD, INVALID_PRODUCER_EPOCH; MISSING_FIELD, if the id has another number of parts than the setting",
			404: "TOPIC_NOT_FOUND, by auto-create=false",
			409: "NO_REPLACE, if the topic has neither setting; NEEDS_UPGRADE, for field or a reserved name beside a node of 1.2; GIVEN_UP, after a later producer_epoch, or if a client that sends one has hung up",
			503: "DRAINING, RESTORING, NO_QUORUM, EXITING, INCOMPLETE; the job may be cancelled, even after your next publish of its id",
		},
	}
	opFindJob = openapi.Operation{
		ID: "findJob", Route: "POST /find", Tag: openapi.Publishing,
		Summary: "Return the latest unfinished job with an id",
		Details: "Without field, the topic's policy must have replace or unique. Any node takes the request, and its answer includes every acknowledged " +
			"publish and cancel. The job may be waiting, deferred or in flight, and stays so. No topic is created.",
		Args:   []openapi.Arg{topicArg, jobIDArg, fieldArg},
		Answer: api.FoundJob{},
		Errors: openapi.Errors{
			400: "INVALID_TOPIC, INVALID_ID, INVALID_FIELD; MISSING_FIELD, if the id has another number of parts than the setting",
			403: "FORBIDDEN, also for a dead letter from a channel that you may not consume",
			404: opCancelJob.Errors[404],
			409: "NO_REPLACE, if the topic has neither setting; NEEDS_UPGRADE, for a reserved name beside a node of 1.2",
			503: "RESTORING, NO_QUORUM, EXITING, INCOMPLETE",
		},
	}
	opCreateTopic = openapi.Operation{
		ID: "createTopic", Route: "POST /topic/create", Tag: openapi.Queues, Stock: true,
		Summary: "Create a topic",
		Details: "The nsqd port creates it on this node. The lookup port makes its name known to all nodes.",
		Args:    []openapi.Arg{topicArg},
		Errors:  openapi.Errors{409: "NEEDS_UPGRADE, for a reserved name beside a node of 1.2", 429: "LIMIT_REACHED"},
	}
	opDeleteTopic = openapi.Operation{
		ID: "deleteTopic", Route: "POST /topic/delete", Tag: openapi.Queues, Stock: true,
		Summary: "Delete a topic with its channels and messages",
		Details: "The lookup port and `scope=mesh` delete it on all nodes. Without `scope`, the nsqd port deletes it only on this node, and " +
			"`kept_by` in the answer names the nodes that keep it. Lookups then still know the name and, unless the header `Accept` has " +
			"`application/vnd.nsq` as from stock nsqadmin, the channels. Replicated messages that the node has taken over from another stay, " +
			"and keep the topic there. `--default-scope` names another default, but not for stock nsqadmin or a tombstoned node.",
		Args:   []openapi.Arg{topicArg, scopeArg, reportArg},
		Errors: openapi.Errors{400: "MISSING_ARG_SCOPE, for a topic with a home", 404: "TOPIC_NOT_FOUND, on the nsqd port", 503: "NO_QUORUM"},
	}
	opPauseTopic = openapi.Operation{
		ID: "pauseTopic", Route: "POST /topic/pause", Tag: openapi.Queues, Stock: true,
		Summary: "Stop passing messages to the channels, on all nodes",
		Args:    []openapi.Arg{topicArg, scopeArg},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND", 503: "NO_QUORUM"},
	}
	opUnpauseTopic = opPauseTopic.Like("unpauseTopic", "POST /topic/unpause", "Resume a topic on all nodes")
	opEmptyTopic   = openapi.Operation{
		ID: "emptyTopic", Route: "POST /topic/empty", Tag: openapi.Queues, Stock: true,
		Summary: "Drop the messages that no channel has yet, on this node and at the topic's home",
		Details: "Other nodes keep their messages. To empty it on all nodes, send the action `empty-topic` to `POST /api/v1/actions`.",
		Args:    []openapi.Arg{topicArg, emptyScopeArg, reportArg},
		Errors:  opPauseTopic.Errors,
	}
	opCreateChannel = openapi.Operation{
		ID: "createChannel", Route: "POST /channel/create", Tag: openapi.Queues, Stock: true,
		Summary: "Create a channel",
		Details: "The nsqd port needs the topic on this node. The lookup port makes both names known, and the nodes that have the topic create " +
			"the channel.",
		Args: []openapi.Arg{
			topicArg,
			channelArg,
			openapi.Text("from", "begin in the retained messages, on all nodes, and answer as /channel/replay does; not in NSQ"),
			openapi.Switch("skip", "let a topic's first channel drop the waiting messages that are older than from; not in NSQ"),
		},
		Errors: openapi.Errors{404: "TOPIC_NOT_FOUND", 409: "NOT_RETAINED, WOULD_SKIP", 429: "LIMIT_REACHED"},
	}
	opPauseChannel = openapi.Operation{
		ID: "pauseChannel", Route: "POST /channel/pause", Tag: openapi.Queues, Stock: true,
		Summary: "Stop delivering, on all nodes",
		Args:    []openapi.Arg{topicArg, channelArg, scopeArg},
		Errors:  openapi.Errors{404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND", 503: "NO_QUORUM"},
	}
	opDeleteChannel = openapi.Operation{
		ID: "deleteChannel", Route: "POST /channel/delete", Tag: openapi.Queues, Stock: true,
		Summary: "Delete a channel with its messages",
		Details: "The lookup port, `scope=mesh` and stock nsqadmin delete it on all nodes. Without `scope`, the nsqd port does so only if no " +
			"other node has a consumer, and either none has a backlog or this node's last consumer has left within ten seconds. Otherwise " +
			"it deletes the channel on this node, and `kept_by` in the answer names the nodes that keep it. While the relay is on, it then " +
			"returns with this node's next message. `--default-scope` names another default.",
		Args:   []openapi.Arg{topicArg, channelArg, scopeArg, reportArg},
		Errors: openapi.Errors{400: "MISSING_ARG_SCOPE, for a topic with a home", 404: "TOPIC_NOT_FOUND, CHANNEL_NOT_FOUND", 503: "NO_QUORUM"},
	}
	opUnpauseChannel = opPauseChannel.Like("unpauseChannel", "POST /channel/unpause", "Resume a channel on all nodes")
	opEmptyChannel   = openapi.Operation{
		ID: "emptyChannel", Route: "POST /channel/empty", Tag: openapi.Queues, Stock: true,
		Summary: "Drop the messages of a channel, on this node and at the topic's home",
		Details: "Other nodes keep their messages. To empty it on all nodes, send the action `empty-channel` to `POST /api/v1/actions`.",
		Args:    []openapi.Arg{topicArg, channelArg, emptyScopeArg, reportArg},
		Errors:  opPauseChannel.Errors,
	}
)
