package api

// Keys describes a channel whose policy names a key.
type Keys struct {
	Keys       int64 `json:"keys"`                  // of which the channel has read messages that are not finished
	Behind     int64 `json:"behind"`                // the part of the depth that is known to wait for earlier messages of its key
	Full       bool  `json:"full,omitempty"`        // the channel cannot look further ahead, so newer keys wait
	WithoutKey int64 `json:"without_key,omitempty"` // bodies without the field, since the node started; they share one key
	Delayed    int64 `json:"delayed,omitempty"`     // the keys that wait for a deferred or requeued message to become due
	Paced      int64 `json:"paced,omitempty"`       // the part of Behind that key-rate holds back
}

// LongestKeys is the answer of /channel/keys: the keys behind which most messages wait on this node.
type LongestKeys struct {
	Keys []Key `json:"keys"`
}

// Key is a key of a channel, and what holds it.
type Key struct {
	Key       string `json:"key"` // its first 64 bytes, in hexadecimal after 0x unless they are UTF-8; empty for the bodies without the field
	Waiting   int64  `json:"waiting"`
	InFlight  int    `json:"in_flight"`
	DelayedMs int64  `json:"delayed_ms,omitempty"` // until a deferred or requeued message of it is due
	Attempts  int    `json:"attempts,omitempty"`   // the most of a message that is in flight or delayed
	ID        string `json:"id,omitempty"`         // of that message
	Paced     bool   `json:"paced,omitempty"`      // key-rate holds it back
}
