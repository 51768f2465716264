package api

// Failures is the answer of /channel/errors.
type Failures struct {
	// Errors lists the latest failures, the newest first.
	Errors []Failure `json:"errors"`

	// Tallies has those and some earlier ones, for sums over several nodes. Release 0.14.0 lacks it.
	Tallies []FailureTally `json:"tallies,omitempty"`
}

// FailureTally is a Failure with the share of each worker.
type FailureTally struct {
	Failure

	// ByWorker counts the failures by the worker's name. With more_workers, it lacks some that had few.
	ByWorker map[string]int64 `json:"by_worker"`
}

// SumUp sets Workers, TopWorker and TopWorkerCount from ByWorker. It never lowers Workers.
func (t *FailureTally) SumUp() {
	t.Workers, t.TopWorker, t.TopWorkerCount = max(t.Workers, len(t.ByWorker)), "", 0
	for name, count := range t.ByWorker {
		if count > t.TopWorkerCount || (count == t.TopWorkerCount && name < t.TopWorker) {
			t.TopWorker, t.TopWorkerCount = name, count
		}
	}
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

	// Workers is the number of workers that have failed this way. Connections with the same client id and host count as one.
	Workers int `json:"workers,omitempty"`

	// MoreWorkers is set if they were too many to tell apart, so that their number may be higher.
	MoreWorkers bool `json:"more_workers,omitempty"`

	// TopWorker names the worker that has failed this way most often.
	TopWorker string `json:"top_worker,omitempty"`

	// TopWorkerCount is that worker's part of the count.
	TopWorkerCount int64 `json:"top_worker_count,omitempty"`
}
