package api

// Cancellation is the answer of /cancel.
type Cancellation struct {
	// Result is "cancelled", "running" if a consumer has the job, or "unknown" if no unfinished job
	// has the id.
	Result string `json:"result"`

	// Field repeats the argument field. A node of an earlier release ignores that argument, and leaves this out.
	Field string `json:"field,omitempty"`
}

// Rescheduling is the answer of /reschedule.
type Rescheduling struct {
	// Ran is set if a consumer got the job at the last moment, so that it runs both now and at the
	// new time.
	Ran bool `json:"ran"`
}
