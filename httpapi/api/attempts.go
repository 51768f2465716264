package api

import "time"

// The outcomes of an Attempt. Later releases may add others.
const (
	AttemptRunning      = "running"
	AttemptFinished     = "finished"
	AttemptRequeued     = "requeued"
	AttemptRejected     = "rejected"
	AttemptPostponed    = "postponed"
	AttemptTimedOut     = "timed_out"
	AttemptDisconnected = "disconnected" // the worker crashed, or lost its connection
	AttemptReleased     = "released"     // an operator took the message from its worker
	AttemptCutOff       = "cut_off"      // the worker's node stopped
	AttemptNodeLost     = "node_lost"    // the worker's node crashed, or could not be reached
	AttemptUnclaimed    = "unclaimed"    // no node had the delivery after a failover
	AttemptTakenBack    = "taken_back"   // the node that stores the message ended it, and has no record of why
)

// Attempt is one delivery of a message to a worker. Its texts have escapes in place of control characters.
type Attempt struct {
	// Topic and Channel name the queue that made the delivery. For a dead letter, that may be the one
	// that it comes from.
	Topic   string `json:"topic"`
	Channel string `json:"channel"`

	// Number is the count of attempts that the worker saw, from 1. It repeats after a postponement or
	// a replay, and may after a crash.
	Number int `json:"attempt"`

	// Worker gives the worker's client id, host name and address. It is absent if no node remembers them.
	Worker string `json:"worker,omitempty"`

	// Node names the node to which the worker was connected. It is absent if unknown.
	Node string `json:"node,omitempty"`

	// OverHTTP is set if the worker is known to poll over HTTP. Any other may have a library that
	// finishes a message unhandled, as go-nsq and pynsq do by default after five attempts.
	OverHTTP bool `json:"over_http,omitempty"`

	// Outcome is "running", "finished", "requeued", "rejected", "postponed", "timed_out",
	// "disconnected", "released", "cut_off", "node_lost", "unclaimed" or "taken_back".
	Outcome string `json:"outcome"`

	// Error is the worker's error, cut at 256 bytes, or the node's explanation.
	Error string `json:"error,omitempty"`

	// Started is when the message was sent, by the clock of the node that answers. It is absent if a
	// failover has lost that.
	Started time.Time `json:"started,omitzero"`

	// Ended is absent while the attempt is running.
	Ended time.Time `json:"ended,omitzero"`

	// TookMs is for how long the worker had the message, or has had it so far, in milliseconds. It is
	// 0 if Started is absent.
	TookMs int64 `json:"took_ms"`
}

// AttemptRecords says how complete the attempts in an answer are. Nodes keep their records in a bounded
// part of their memory, so an attempt without one may have had any outcome.
type AttemptRecords struct {
	// Nodes lists the nodes whose records were read.
	Nodes []NodeRecords `json:"nodes"`

	// Missing lists the nodes whose records the answer lacks.
	Missing []Unsearched `json:"missing"`
}

// NodeRecords says how far back a node's records of the searched channels go: to its start, or to the
// last record that it had no room for.
type NodeRecords struct {
	Node string `json:"node"`

	// Since is the time from which the node remembers all failures and retries.
	Since time.Time `json:"since"`

	// FirstSuccessesSince is the same for messages that were finished at their first attempt. It is
	// absent unless a topic has retain, without which they are not recorded.
	FirstSuccessesSince time.Time `json:"first_successes_since,omitzero"`
}
