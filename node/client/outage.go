package client

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

// Outage marks a handler's error as one that any message would meet, such as that of a database that is down. The
// consumer then backs off at once, even under a retry policy, so that the backlog does not use up its attempts. Without
// the mark it does so when 20 new messages in a row have failed. Outage(nil) is nil.
func Outage(err error) error {
	if err == nil {
		return nil
	}
	return outage{err}
}

type outage struct{ error }

func (o outage) Unwrap() error { return o.error }

var errSkipped = errors.New("skipped")

// Skip finishes a message that needed no work, such as one that a filter leaves out. Unlike Message.Finish, it is no
// sign that an outage is over.
func Skip(m *nsq.Message) { answerWith(m, errSkipped, m.Finish) }

// failuresOfOutage is how many new messages in a row must fail before the consumer assumes an outage.
const failuresOfOutage = 20

// failureStreak counts the first attempts that have failed since the last success. Retries do not count, because those
// of bad messages are all that is left at the end of a backlog.
type failureStreak struct{ length atomic.Int64 }

// add records a failure, and returns the length of the streak.
func (f *failureStreak) add(m *nsq.Message) int64 {
	if m.Attempts <= 1 {
		return f.length.Add(1)
	}
	return f.length.Load()
}

// end records a success, and reports whether that ends an outage.
func (f *failureStreak) end() bool { return f.length.Swap(0) >= failuresOfOutage }

func (f *failureStreak) isEmpty() bool { return f.length.Load() == 0 }

// beforeFinish adjusts the backoff to a message that is finished.
func (s *subscription) beforeFinish(m *nsq.Message) {
	c := s.consumer
	switch {
	case c.streak.isEmpty():
		c.recordSuccess()
	case errors.Is(s.reasonOf(m), errSkipped):
	case c.streak.end() && s.overrides(backingOff):
		c.endBackoff() // at once, because the outage was only a guess
	default:
		c.recordSuccess()
	}
}

// beforeRequeue adjusts the backoff to a message that is requeued, and returns its delay. err may be nil, and the other
// arguments are those of OnRequeue.
func (s *subscription) beforeRequeue(m *nsq.Message, delay time.Duration, backoff bool, err error) time.Duration {
	if postponed, is := errors.AsType[PostponedError](err); is {
		return max(postponed.Delay, 0)
	}
	c, isRejected := s.consumer, errors.Is(err, ErrRejected)
	_, isMarked := errors.AsType[outage](err)
	isFailure := backoff || delay == defaultDelay // otherwise the program postpones or returns the message
	var streak int64
	if isFailure && !isRejected && !isMarked && s.retries.Load() != 0 {
		streak = c.streak.add(m)
	}
	isAssumed := streak >= failuresOfOutage
	switch {
	case isRejected: // it neither shows an outage nor ends one
	case !backoff || isMarked || !s.overrides(backingOff):
		c.recordFailure(s, backoff)
	case !isAssumed:
		c.recordSuccess() // the message is at fault, and the consumer works
	case !c.backingOff.Load(), s.neverRetries.Load(), c.config.MaxAttempts == 1:
		c.recordFailure(s, true) // the pause grows only where each try costs a message
	case m.Attempts > 1, streak%failuresOfOutage == 0:
		c.pauseBriefly() // it may be only a run of bad messages, which must not hold up the good ones behind it
	}

	if delay != defaultDelay {
		return delay
	}
	onlyDelayProtects := isAssumed && (!backoff || c.config.MaxBackoffDuration == 0)
	if s.overrides(requeueDelay) && !onlyDelayProtects {
		return 0
	}
	return min(c.config.DefaultRequeueDelay*time.Duration(m.Attempts), c.config.MaxRequeueDelay)
}
