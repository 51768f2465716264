package client

import (
	"errors"
	"fmt"
	"time"
)

// ErrRejected matches the errors of Reject, with errors.Is.
var ErrRejected = errors.New("rejected")

// Reject marks a handler's error as one that no retry can mend, such as that of a malformed body. The message becomes a
// dead letter at once, unless its channel has dead-letter-topic=off. The consumer does not back off. A stock
// nsqd retries the message as after any other error. Reject(nil) is nil.
func Reject(err error) error {
	if err == nil {
		return nil
	}
	return rejectedError{err}
}

// rejectedError marks an error that Reject has returned.
type rejectedError struct{ error }

func (r rejectedError) Unwrap() []error { return []error{r.error, ErrRejected} }

// Postpone returns the error by which a handler asks to get its message again after a delay. That is neither an attempt
// nor a failure. The node shortens a delay that is beyond its limit, which is 366 days on a durable topic. A stock nsqd
// counts an attempt.
func Postpone(delay time.Duration) error { return PostponedError{Delay: delay} }

// PostponedError is the error of Postpone. A test finds it with errors.As, or with errors.Is(err, Postpone(delay)).
type PostponedError struct{ Delay time.Duration }

func (e PostponedError) Error() string { return fmt.Sprintf("postponed for %v", e.Delay) }

func isPostponed(err error) bool {
	_, is := errors.AsType[PostponedError](err)
	return is
}

// requeueSuffix returns the end of a REQ, which says as much about err as the node understands. If an error both
// postpones and rejects, the message is kept.
func (node *serverInfo) requeueSuffix(err error) string {
	switch {
	case err == nil || !node.RequeueErrors:
		return ""
	case node.RequeueVerdicts && isPostponed(err):
		return " postpone"
	case node.RequeueVerdicts && errors.Is(err, ErrRejected):
		return " reject " + errorLine(err)
	}
	return " error " + errorLine(err)
}
