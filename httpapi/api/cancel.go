package api

// Cancellation is the answer of /cancel.
type Cancellation struct {
	Result string `json:"result"` // cancelled; running, if a consumer has the job; or unknown, if no unfinished job has the id
}
