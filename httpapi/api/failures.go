package api

// Failures is the answer of /channel/errors.
type Failures struct {
	Errors []Failure `json:"errors"` // the newest first
}

// Failure is one way in which a worker has failed messages of a channel. Its texts have escapes in place of control characters.
type Failure struct {
	Worker string `json:"worker"`          // its client id, host name and address
	Reason string `json:"reason"`          // requeued, rejected or timed out
	Error  string `json:"error,omitempty"` // as the worker reported it, cut at 256 bytes
	Count  int64  `json:"count"`           // deliveries that have failed this way

	ID      string `json:"id"` // of the last such message, as the worker saw it
	Attempt int    `json:"attempt"`
	AgoMs   int64  `json:"ago_ms"`
}
