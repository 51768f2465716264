package api

// Keys describes a channel whose policy names a key.
type Keys struct {
	// Keys counts the distinct keys among the unfinished messages that the channel has read.
	Keys int64 `json:"keys"`

	// Behind is the part of the depth that is known to wait for earlier messages of its key.
	Behind int64 `json:"behind"`

	// Full is set if the channel cannot read further ahead, so that newer keys wait.
	Full bool `json:"full,omitempty"`

	// WithoutKey counts the bodies that lacked the field, since the node started. They share one key.
	WithoutKey int64 `json:"without_key,omitempty"`

	// Delayed counts the keys that wait for a deferred or requeued message to become due.
	Delayed int64 `json:"delayed,omitempty"`

	// Paced is the part of Behind that key-rate holds back.
	Paced int64 `json:"paced,omitempty"`
}

// LongestKeys is the answer of /channel/keys: the keys behind which most messages wait on this node.
type LongestKeys struct {
	Keys []Key `json:"keys"`
}

// Key is a key of a channel, and what holds it.
type Key struct {
	// Key holds the key's first 64 bytes, in hexadecimal after 0x unless they are UTF-8. It is empty
	// for the bodies without the field.
	Key string `json:"key"`

	// Waiting counts the messages that are known to wait for their turn in this key.
	Waiting int64 `json:"waiting"`

	InFlight int `json:"in_flight"`

	// DelayedMs is the time until a deferred or requeued message of the key is due, in milliseconds.
	// It is absent if there is none.
	DelayedMs int64 `json:"delayed_ms,omitempty"`

	// Attempts is the highest number of attempts among the key's messages that are in flight or delayed.
	Attempts int `json:"attempts,omitempty"`

	// ID is the id of the message that Attempts refers to.
	ID string `json:"id,omitempty"`

	// Paced is set if key-rate holds the key back.
	Paced bool `json:"paced,omitempty"`
}
