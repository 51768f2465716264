package api

// Failures is the answer of /channel/errors.
type Failures struct {
	// Errors lists the latest failures, the newest first.
	Errors []Failure `json:"errors"`

	// Tallies has those and some earlier ones, for sums over several nodes.
	Tallies []FailureTally `json:"tallies,omitempty"`
}

// FailureTally is a Failure with the share of each connection.
type FailureTally struct {
	Failure

	// ByConnection counts the failures by the client's name and address. With more_workers, it lacks some that had few.
	ByConnection map[string]int64 `json:"by_connection"`
}

// Failure is one way in which workers have failed messages of a channel. Its texts have escapes in place of control characters.
type Failure struct {
	// Worker gives the latest worker's client id, host name and address.
	Worker string `json:"worker"`

	// Reason is "requeued", "rejected" or "timed out".
	Reason string `json:"reason"`

	// Error is the error that the worker reported, if any, cut at 256 bytes.
	Error string `json:"error,omitempty"`

	// Count is the number of deliveries that have failed this way, at all workers.
	Count int64 `json:"count"`

	// ID is the id of the last message that failed this way, as the worker saw it.
	ID string `json:"id"`

	// Attempt says which delivery of the last message has failed, from 1.
	Attempt int `json:"attempt"`

	// AgoMs is the time since the last such failure, in milliseconds.
	AgoMs int64 `json:"ago_ms"`

	// Connections is the number of connections that have failed this way. A worker over HTTP counts as one.
	Connections int `json:"connections,omitempty"`

	// Workers is the number of different client ids and hosts among them. Only sums over all nodes have it.
	Workers int `json:"workers,omitempty"`

	// MoreWorkers is set if they were too many to tell apart, so that these numbers may be higher.
	MoreWorkers bool `json:"more_workers,omitempty"`

	// TopWorker names the worker or connection, if any, that has failed this way far more often than the others. Only sums over all nodes have it.
	TopWorker string `json:"top_worker,omitempty"`

	// TopWorkerCount is that worker's part of the count.
	TopWorkerCount int64 `json:"top_worker_count,omitempty"`
}
