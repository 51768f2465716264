package api

import "time"

// The states of a message in a Location.
const (
	Waiting  = "waiting"
	InFlight = "in_flight"
	Deferred = "deferred"

	// Retained means that only the topic's history has the message. It may have succeeded, or been
	// given up or dropped.
	Retained = "retained"
)

// Dead selects dead letters in a search. They wait in their dead-letter topic, so no Location has this state.
const Dead = "dead"

// Found is the answer of /messages/find: a page of the messages that match, the oldest first.
type Found struct {
	Messages []FoundMessage `json:"messages"`

	// Next is the value of the parameter next that continues the search. It is absent when the search
	// is complete.
	Next string `json:"next,omitempty"`

	// Reached is the publish time up to which the search has come. It is absent when the search is
	// complete.
	Reached time.Time `json:"reached,omitzero"`

	// Searched is the approximate number of messages that were read, earlier pages included.
	Searched int64 `json:"searched"`

	// Missing lists the nodes whose messages this page may lack.
	Missing []Unsearched `json:"missing"`

	// Withheld is set if dead letters were left out, because the user lacks the right to the channels
	// that they come from.
	Withheld bool `json:"withheld,omitempty"`

	// Limited is set if a pattern was applied only to the topics that the user may consume.
	Limited bool `json:"limited,omitempty"`

	// Literal is always empty. Release 0.8.0 names the nodes of 0.7.0 here, which find a text only as
	// it is stored.
	Literal []string `json:"literal,omitempty"`

	// Attempts lists the recent deliveries of a message that was sought by its id and not found, as
	// after it was finished. It needs attempts=true.
	Attempts []Attempt `json:"attempts,omitempty"`

	// Channels lists the searched channels of each topic on this page, without ephemeral ones. A message
	// has an outcome of its own in each. It needs attempts=true.
	Channels map[string][]string `json:"channels,omitempty"`

	// Records says how complete the attempts of this page are. It is absent if none were looked for.
	Records *AttemptRecords `json:"records,omitempty"`
}

// FoundMessage is a message with all places that have it.
type FoundMessage struct {
	Topic string `json:"topic"`
	ID    string `json:"id"`

	// JobID is the id in the body, as /cancel takes it. It is present only in a topic with replace or unique.
	JobID string `json:"job_id,omitempty"`

	Timestamp time.Time `json:"timestamp"`

	// Body is present if the body is valid UTF-8.
	Body *string `json:"body,omitempty"`

	// Base64 takes the place of Body if the body is not valid UTF-8.
	Base64 []byte `json:"body_base64,omitempty"`

	Places []Location `json:"places"`

	// Letter is present only for a dead letter whose origin is known.
	Letter *Letter `json:"dead_letter,omitempty"`

	// Attempts lists up to 20 recent deliveries for each channel, the oldest first. A dead letter also
	// has those of its original, unless that is on the same page. It needs attempts=true.
	Attempts []Attempt `json:"attempts,omitempty"`
}

// Bytes returns the body as it was published.
func (m FoundMessage) Bytes() []byte {
	if m.Body != nil {
		return []byte(*m.Body)
	}
	return m.Base64
}

// Location says where a message is, and in which state.
type Location struct {
	Node string `json:"node"`

	// Address is the address of the node's HTTP API, or empty if it has none.
	Address string `json:"address"`

	// Channel is empty if the message is in the topic itself.
	Channel string `json:"channel"`

	// State is "waiting", "in_flight", "deferred" or "retained".
	State string `json:"state"`

	// Attempts counts the deliveries in this channel so far, including one in flight.
	Attempts int `json:"attempts"`

	// Client names the consumer of a message in flight, and is absent otherwise.
	Client string `json:"client,omitempty"`

	// LeftMs is the time until a message in flight times out or a deferred one is due, in milliseconds.
	LeftMs int64 `json:"left_ms,omitempty"`

	// Worker gives the client id, host name and address of the worker of a message in flight, on
	// whichever node. Like the following fields it needs attempts=true or workers=true, and is
	// absent if unknown.
	Worker string `json:"worker,omitempty"`

	// WorkerNode names the node to which that worker is connected.
	WorkerNode string `json:"worker_node,omitempty"`

	// HeldMs is for how long that worker has had the message, in milliseconds.
	HeldMs int64 `json:"held_ms,omitempty"`

	// Abandoned is set if that worker no longer has the message, which only waits for its timeout.
	Abandoned bool `json:"abandoned,omitempty"`
}

// Due returns when a deferred message is due, given the time of the answer. It is zero in the other states.
func (l Location) Due(answered time.Time) time.Time {
	if l.State != Deferred {
		return time.Time{}
	}
	return answered.Add(time.Duration(l.LeftMs) * time.Millisecond).Round(time.Second)
}

// Unsearched is a node whose messages were not searched, or not all.
type Unsearched struct {
	Node string `json:"node"`

	// Reason continues a sentence that begins with the node's name.
	Reason string `json:"reason"`
}
