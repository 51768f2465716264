package api

import "time"

// Received is the answer of /receive.
type Received struct {
	Messages []ReceivedMessage `json:"messages"` // empty if none has come in time

	IgnoredArguments []string `json:"ignored_arguments,omitempty"` // those that the route does not take, or takes only once
}

// ReceivedMessage is a message that is now in flight to the worker.
type ReceivedMessage struct {
	ID        string    `json:"id"`
	Receipt   string    `json:"receipt"`  // names this delivery to any node; safe in a URL and in a shell
	Attempts  int       `json:"attempts"` // 1 at the first delivery
	Timestamp time.Time `json:"timestamp"`
	Body      *string   `json:"body,omitempty"`
	Base64    []byte    `json:"body_base64,omitempty"` // for a body that is not valid UTF-8
}

// Receipts is the answer of /finish, /fail, /reject, /postpone and /touch, also with the statuses 410 and 503.
type Receipts struct {
	Message  string         `json:"message,omitempty"` // the error, unless the status is 200
	Accepted int            `json:"accepted"`          // the number of receipts for which the request has had its effect
	Stale    []StaleReceipt `json:"stale"`

	IgnoredArguments []string `json:"ignored_arguments,omitempty"` // those that the route does not take, or takes only once
}

// StaleReceipt is a receipt whose delivery had ended, so that nothing was changed for it.
type StaleReceipt struct {
	Receipt string `json:"receipt"`
	Cause   string `json:"cause"` // timed_out; ended, if it was answered or taken back; node_restarted; or node_gone
}
