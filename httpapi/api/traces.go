package api

import "time"

// Traces is the answer of /channel/traces.
type Traces struct {
	// Traces has the latest example of each different trace, the newest first.
	Traces []Trace `json:"traces"`
}

// Trace is the whole text that a worker has sent about one failed delivery.
type Trace struct {
	// Fingerprint is equal for traces that differ only in ids. It may change with a release.
	Fingerprint string `json:"fingerprint"`

	// Reason is "requeued" or "rejected".
	Reason string `json:"reason"`

	// Error is the short error, as a channel's latest errors and the dead letter have it.
	Error string `json:"error"`

	// Text has up to 16 KiB; a longer trace lacks its middle. Control characters other than newlines and tabs are escaped.
	Text string `json:"text"`

	// ID is the id of the message, as the worker saw it.
	ID string `json:"id"`

	// Attempt says which delivery of the message has failed, from 1.
	Attempt int `json:"attempt"`

	// Worker gives the worker's client id, host name and address.
	Worker string `json:"worker"`

	// Time is when it failed, by the clock of the worker's node.
	Time time.Time `json:"time"`
}
