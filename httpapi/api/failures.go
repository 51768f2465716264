package api

// Failures is the answer of /channel/errors.
type Failures struct {
	// Errors lists the latest failures, the newest first.
	Errors []Failure `json:"errors"`
}

// Failure is one way in which a worker has failed messages of a channel. Its texts have escapes in place of control characters.
type Failure struct {
	// Worker gives the worker's client id, host name and address.
	Worker string `json:"worker"`

	// Reason is "requeued", "rejected" or "timed out".
	Reason string `json:"reason"`

	// Error is the error that the worker reported, if any, cut at 256 bytes.
	Error string `json:"error,omitempty"`

	// Count is the number of deliveries that have failed this way.
	Count int64 `json:"count"`

	// ID is the id of the last message that failed this way, as the worker saw it.
	ID string `json:"id"`

	// Attempt says which delivery of the last message has failed, from 1.
	Attempt int `json:"attempt"`

	// AgoMs is the time since the last such failure, in milliseconds.
	AgoMs int64 `json:"ago_ms"`
}
