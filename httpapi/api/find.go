package api

import "time"

// The states of a message in a Location.
const (
	Waiting  = "waiting"
	InFlight = "in_flight"
	Deferred = "deferred"
	Retained = "retained" // no channel has it any more; it may have succeeded, or been given up or dropped
)

// Dead selects dead letters in a search. They wait in their dead-letter topic, so no Location has this state.
const Dead = "dead"

// Found is the answer of /messages/find: a page of the messages that match, the oldest first.
type Found struct {
	Messages []FoundMessage `json:"messages"`
	Next     string         `json:"next,omitempty"`   // continues the search, as the parameter next; absent when it is complete
	Reached  time.Time      `json:"reached,omitzero"` // the search has come to the messages that were published then
	Searched int64          `json:"searched"`         // about how many messages it has read, earlier pages included
	Missing  []Unsearched   `json:"missing"`          // nodes whose messages this page may lack

	Withheld bool `json:"withheld,omitempty"` // dead letters are left out, for want of the right to the channels that they come from
	Limited  bool `json:"limited,omitempty"`  // a pattern stands only for the topics that the user may consume

	Literal []string `json:"literal,omitempty"` // always empty; 0.8.0 names the nodes of 0.7.0 here, which find a text only as it is stored
}

// FoundMessage is a message with all places that have it.
type FoundMessage struct {
	Topic     string     `json:"topic"`
	ID        string     `json:"id"`
	JobID     string     `json:"job_id,omitempty"` // in a topic with replace: the id in its body, as a cancel takes it
	Timestamp time.Time  `json:"timestamp"`
	Body      *string    `json:"body,omitempty"`
	Base64    []byte     `json:"body_base64,omitempty"` // for a body that is not valid UTF-8
	Places    []Location `json:"places"`
	Letter    *Letter    `json:"dead_letter,omitempty"` // for a dead letter whose origin is known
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
	Node     string `json:"node"`
	Address  string `json:"address"` // of its HTTP API; empty if it has none
	Channel  string `json:"channel"` // empty for the topic itself
	State    string `json:"state"`   // waiting, in_flight, deferred or retained
	Attempts int    `json:"attempts"`
	Client   string `json:"client,omitempty"`  // the consumer that it is in flight to
	LeftMs   int64  `json:"left_ms,omitempty"` // until it times out or is due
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
	Node   string `json:"node"`
	Reason string `json:"reason"` // continues a sentence that begins with the node's name
}
