package client

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

// Under a retry policy a failure is blamed on its message, and pauses nobody. But an outage would then use up the
// attempts of a whole backlog, unless the policy outlasts it. So under a shorter policy the consumer guesses:
//
//   - It suspects an outage when failuresOfOutage new messages in a row have failed.
//   - It assumes one when a retry fails too, or a message that has no retry. It then backs off until the next success.
//
// TestPoliciesProgramsAndTroubles says what that may cost.

// Outage marks a handler's error as one that any message would meet, such as that of a database that is down. The
// consumer then backs off at once, under any retry policy. Without the mark it does so only if the policy retries for
// less than an hour, and only after 20 new messages in a row and a retry have failed. Outage(nil) is nil.
//
// Outage(Postpone(delay)) is for a service that says when to come back, and may mean only some messages. It postpones
// the message. After 20 of these in a row, the consumer takes one message every 2 s until one succeeds.
func Outage(err error) error {
	if err == nil {
		return nil
	}
	return outage{err}
}

// outage marks a handler's error as the failure of something that all messages need.
type outage struct{ error }

func (o outage) Unwrap() error { return o.error }

var errSkipped = errors.New("skipped")

// Skip finishes a message that needed no work, such as one that a filter leaves out. Unlike Message.Finish, it is no
// sign that an outage is over.
func Skip(m *nsq.Message) { answerWith(m, errSkipped, m.Finish) }

// failuresOfOutage is how many new messages in a row must fail before the consumer suspects an outage.
const failuresOfOutage = 20

// failureStreak counts the first attempts that have failed since the last success. Retries do not count, because those
// of bad messages are all that is left at the end of a backlog.
type failureStreak struct {
	length atomic.Int64

	// took is how long the job ran whose failure caused the last pause, in nanoseconds.
	took atomic.Int64

	// logged is set once the log has said that this streak is taken for an outage.
	logged atomic.Bool
}

// add records a failure.
func (f *failureStreak) add(m *nsq.Message) {
	if m.Attempts <= 1 {
		f.length.Add(1)
	}
}

// end records a success, and reports whether the streak was long.
func (f *failureStreak) end() bool {
	f.logged.Store(false)
	return f.length.Swap(0) >= failuresOfOutage
}

func (f *failureStreak) isEmpty() bool { return f.length.Load() == 0 }
func (f *failureStreak) isLong() bool  { return f.length.Load() >= failuresOfOutage }

// assumesOutage reports whether the consumer backs off on a guess.
func (c *Consumer) assumesOutage() bool {
	return c.backingOff.Load() && c.streak.isLong() && !c.hasChosen(backingOff)
}

// mustSpare reports whether m is a retry that was prefetched before the pause of an assumed outage. It goes back
// unhandled, because it may have only one attempt left.
func (s *subscription) mustSpare(m *nsq.Message) bool {
	c := s.consumer
	if m.Attempts <= 1 || !c.assumesOutage() || !s.hasShortPolicy() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pausing
}

// hasShortPolicy reports whether the channel has a policy under which the consumer's messages do not outlast an outage.
// A Worker's own limit of attempts counts as one, because no backoff saves those attempts.
func (s *subscription) hasShortPolicy() bool {
	p, limit := s.policy(), s.ownLimit()
	outlasts := p.outlastsAfter > 0 && (limit == 0 || limit >= p.outlastsAfter)
	return (p.exists() || (s.consumer.isWorker && limit > 0)) && !outlasts
}

// beforeFinish adjusts the backoff to a message that is finished.
func (s *subscription) beforeFinish(m *nsq.Message) {
	c := s.consumer
	if c.streak.isEmpty() && c.outagePostpones.Load() == 0 {
		c.recordSuccess()
		return
	}
	if errors.Is(s.reasonOf(m), errSkipped) {
		return
	}
	c.outagePostpones.Store(0)
	if c.streak.end() && s.overrides(backingOff) {
		c.endBackoff() // at once, because the outage was only a guess
	} else {
		c.recordSuccess()
	}
}

// beforeRequeue adjusts the backoff to a message that is requeued, and returns its delay. err may be nil, and the other
// arguments are those of OnRequeue.
func (s *subscription) beforeRequeue(m *nsq.Message, delay time.Duration, backoff bool, err error) time.Duration {
	_, isMarked := errors.AsType[outage](err)
	if postponed, is := errors.AsType[PostponedError](err); is {
		if isMarked {
			return s.postponeForOutage(m, postponed.Delay)
		}
		return max(postponed.Delay, 0)
	}
	c := s.consumer
	isRejected := errors.Is(err, ErrRejected)
	isFailure := backoff || delay == defaultDelay // otherwise the program postpones or returns the message
	isSuspected := false
	if isFailure && !isRejected && !isMarked && s.hasShortPolicy() {
		c.streak.add(m)
		isSuspected = c.streak.isLong()
	}
	switch {
	case isRejected: // it neither shows an outage nor ends one
	case !backoff || isMarked || !s.overrides(backingOff):
		c.recordFailure(s, backoff)
	case !isSuspected:
		c.recordSuccess() // the message is at fault, and the consumer works
	case m.Attempts > 1 || s.neverRetries():
		s.assumeOutage(m)
	}

	if delay != defaultDelay {
		return delay
	}
	onlyDelayProtects := isSuspected && (!backoff || c.config.MaxBackoffDuration == 0)
	if s.overrides(requeueDelay) && !onlyDelayProtects {
		return 0
	}
	return c.configuredDelay(m)
}

// configuredDelay returns the delay that the Config gives a failed message.
func (c *Consumer) configuredDelay(m *nsq.Message) time.Duration {
	return min(c.config.DefaultRequeueDelay*time.Duration(m.Attempts), c.config.MaxRequeueDelay)
}

// postponeForOutage adjusts the backoff to a message that an outage postpones, and returns its delay. The pause does not
// grow, because a try costs no attempt and good messages may wait behind this one.
func (s *subscription) postponeForOutage(m *nsq.Message, delay time.Duration) time.Duration {
	c := s.consumer
	mayRunOut := s.ownLimit() > 0 || s.policy().limitsAttempts
	switch {
	case mayRunOut && !s.conn.server.RequeueVerdicts: // the node counts an attempt, so a short delay would use them all up
		c.recordFailure(s, true)
		return max(delay, c.configuredDelay(m))
	case c.outagePostpones.Add(1) < failuresOfOutage:
	case c.backingOff.Load():
		c.pauseBriefly()
	default:
		c.recordFailure(s, true)
	}
	return max(delay, 0)
}

// neverRetries reports whether a message's first attempt is its last.
func (s *subscription) neverRetries() bool { return s.policy().neverRetries || s.ownLimit() == 1 }

// assumeOutage pauses the consumer. The pause grows only where each try costs a message, because the cause may be a run of
// bad messages with good ones behind it.
func (s *subscription) assumeOutage(failed *nsq.Message) {
	c := s.consumer
	c.streak.took.Store(int64(c.handlers.running()[failed]))
	if !c.streak.logged.Swap(true) {
		c.log().Warn("assuming an outage, and pausing to save the attempts of other messages until one succeeds; "+
			"a policy that retries for an hour or longer prevents this, unless MaxAttempts cuts it short",
			"failures_in_a_row", c.streak.length.Load())
	}
	if !c.backingOff.Load() || s.neverRetries() {
		c.recordFailure(s, true)
	} else {
		c.pauseBriefly()
	}
}

// countLongJobs counts the jobs that have run twice as long as the last failure. A younger job may be about to fail, as
// by a timeout, and to start another beside it would use up attempts faster. c.mu is held.
func (c *Consumer) countLongJobs() {
	waiting, running := c.handlers.countWaiting(), c.handlers.running()
	long := 2 * time.Duration(c.streak.took.Load())
	for _, s := range c.active {
		n := s.unanswered() - waiting[s] // this includes jobs that have left their handlers
		for m, age := range running {
			if m.Delegate == s && !m.HasResponded() && age < long {
				n--
			}
		}
		s.longJobs = max(n, 0)
	}
}
