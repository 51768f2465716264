package api

import "time"

// Peek is the answer of /topic/peek and /channel/peek.
type Peek struct {
	Messages []Message `json:"messages"`

	// Total counts all messages of the queue in the requested state, listed or not.
	Total int64 `json:"total"`

	// OnDisk counts the waiting messages that are on disk and not listed.
	OnDisk int64 `json:"on_disk"`

	// Withheld is set if dead letters were left out, because the user lacks the right to the channels
	// that they come from.
	Withheld bool `json:"withheld,omitempty"`
}

// Message is a message in a queue.
type Message struct {
	ID string `json:"id"`

	// Timestamp is when the message was published, in Unix nanoseconds.
	Timestamp int64 `json:"timestamp"`

	// Attempts counts the deliveries so far, including one in flight.
	Attempts int `json:"attempts"`

	// Size is the length of the whole body, in bytes.
	Size int `json:"size"`

	// Body holds up to the first 64 KiB of the body. JSON has it in base64.
	Body []byte `json:"body"`

	// Cut is set if Body is truncated.
	Cut bool `json:"cut"`

	// Client names the consumer of a message in flight, and is absent otherwise.
	Client string `json:"client,omitempty"`

	// LeftMs is the time until a message in flight times out or a deferred one is due, in milliseconds.
	LeftMs int64 `json:"left_ms,omitempty"`

	// Letter is present only for a dead letter whose origin is known.
	Letter *Letter `json:"dead_letter,omitempty"`
}

// Places is the answer of /message/peek: the queues of one node that hold a message.
type Places struct {
	Places []Place `json:"places"`
}

// Place is a queue that has a message.
type Place struct {
	Topic string `json:"topic"`

	// Channel is empty if the message waits in the topic itself.
	Channel string `json:"channel"`

	// State is "waiting", "in_flight" or "deferred".
	State string `json:"state"`
}

// Letter says where a dead letter comes from.
type Letter struct {
	Topic string `json:"topic"`

	// Channel is the channel of Topic that gave the message up.
	Channel string `json:"channel"`

	// Attempts counts the deliveries in the original channel.
	Attempts int `json:"attempts"`

	// Reason says how the last delivery ended: "requeued", "rejected" or "timed out".
	Reason string `json:"reason"`

	// Published is when the original message was published, in Unix nanoseconds.
	Published int64 `json:"published"`

	// Died is when the message was given up, in Unix nanoseconds.
	Died int64 `json:"died"`

	// OriginalID is the id of the original message, as its last worker saw it. It is absent if unknown.
	OriginalID string `json:"original_id,omitempty"`

	// Worker gives the client id, host name and address of the last worker. It is absent if unknown.
	Worker string `json:"worker,omitempty"`

	// Error is the error that the last worker reported, if any. It is cut at 256 bytes, and control
	// characters are escaped.
	Error string `json:"error,omitempty"`
}

// Affected is the answer of the routes that requeue, move, drop or send back messages, such as
// /channel/requeue and /channel/move.
type Affected struct {
	// Messages counts the messages that the request has changed or, in a preview, would change.
	Messages int `json:"messages"`

	// Withheld is set if dead letters were left alone, because the user lacks the right to the
	// channels that they come from.
	Withheld bool `json:"withheld,omitempty"`
}

// Replay is the answer of /channel/replay: the effect of moving a channel, or its preview.
type Replay struct {
	// Again counts the messages that are delivered once more, or for the first time to a new channel.
	Again int64 `json:"again"`

	// Skipped counts the messages that are not delivered any more, because the channel moves past them.
	Skipped int64 `json:"skipped"`

	Nodes []ReplayNode `json:"nodes"`
}

// ReplayNode is one node's share of a Replay.
type ReplayNode struct {
	Node    string `json:"node"`
	Again   int64  `json:"again"`
	Skipped int64  `json:"skipped"`

	// Created is set if the channel is new on this node.
	Created bool `json:"created"`

	// Error says why the channel was not moved on this node. It is absent on success.
	Error string `json:"error,omitempty"`
}

// NextHeader holds the value of the parameter next for the following page of /messages.
const NextHeader = "X-Nsqmesh-Next"

// MissingHeader names the unreachable nodes whose messages are missing from a page of /messages.
const MissingHeader = "X-Nsqmesh-Missing"

// The answer to /pub and /mpub has these headers only if dedupe or unique has left messages out.
const (
	// DuplicatesHeader holds the number of messages that were left out.
	DuplicatesHeader = "X-Nsqmesh-Duplicates"

	// DuplicatePositionsHeader lists their positions in the batch, from 0, such as 0,3-5. It is
	// absent if the list is too long for a header.
	DuplicatePositionsHeader = "X-Nsqmesh-Duplicate-Positions"

	// OtherBodiesHeader says how many of them differ from the stored message with their id. It is
	// absent if none does.
	OtherBodiesHeader = "X-Nsqmesh-Other-Bodies"
)

// KeptMessage is a line of /messages: a message that its topic retains.
type KeptMessage struct {
	Topic     string    `json:"topic"`
	ID        string    `json:"id"`
	Timestamp time.Time `json:"timestamp"`
	Node      string    `json:"node"`

	// Body is present if the body is valid UTF-8.
	Body *string `json:"body,omitempty"`

	// Base64 takes the place of Body if the body is not valid UTF-8.
	Base64 []byte `json:"body_base64,omitempty"`
}
