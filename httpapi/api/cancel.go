package api

// Cancellation is the answer of /cancel.
type Cancellation struct {
	Result string `json:"result"` // cancelled; running, if a consumer has the job; or unknown, if no unfinished job has the id
}

// Rescheduling is the answer of /reschedule.
type Rescheduling struct {
	Ran bool `json:"ran"` // a consumer got the job in the last moment, so it runs both now and at the new time
}
