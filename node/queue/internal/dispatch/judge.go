package dispatch

import (
	"fmt"
	"math"
	"time"
)

// This file is the one place that judges a taker. Answers come in at its top, and limits and loads go out at its
// bottom. Only a limit can withhold a message; a load chooses between takers.

// record is what a taker's answers have shown.
type record struct {
	answeredAt time.Duration
	busySince  time.Duration // when it last stopped being idle
	quickest   time.Duration // of its latest answers; 0 before the first
	handlers   handlers
	trouble    trouble
	window     window
}

// Answer describes the FINs that a taker has sent together. All fields but Count are about the last one.
type Answer struct {
	Count    int
	Took     time.Duration // since its delivery
	Position int           // the taker's unanswered messages at that delivery, itself included
	Overtook int           // messages that were delivered before it, and are still unanswered
	IsRetry  bool          // the FIN may then be meant for an earlier delivery
}

// Finished records an answer. Set must follow, as it must after the other kinds of answers.
func (d *Dealer) Finished(t *Taker, a Answer, now time.Duration) {
	d.now, a.Took = now, max(a.Took, 1)
	if t.waker == nil {
		return
	}
	gap := t.silence(now)
	if a.Count > 1 {
		gap = 0
	}
	t.answered(a.Count, now)
	if t.trouble.succeeded(); t.trouble.isHealthy() {
		d.witness = witness{t, now}
	}
	if a.IsRetry && t.window.overdue > 0 {
		return
	}
	if t.quickest += t.quickest / 8; t.quickest == 0 || a.Took < t.quickest {
		t.quickest = a.Took
	}
	if t.node == nil && !a.IsRetry {
		t.handlers.finished(a, t.held(), &d.usual, gap, now)
	}
	if t.node == nil || d.consumers == 0 {
		d.usual.finished(a, gap)
	}
	t.window.finished(a, t.ready, now)
}

// Requeued records that a taker has failed a message. isAtRisk says that it had failed before, and has limited attempts.
func (d *Dealer) Requeued(t *Taker, isAtRisk bool, now time.Duration) {
	t.answered(1, now)
	d.now = now
	t.trouble.failed(&d.usual, t.unanswered, now, now)
	t.trouble.onProbation = t.trouble.keepsFailing() && d.isOwnFault(t, isAtRisk)
	if isAtRisk && d.witness.succeededSince(t.trouble.since) {
		t.trouble.firstStep = min(d.usual.took, maxFirstStep)
	}
	d.reviewLater(t)
}

// Declined records that a taker has rejected or postponed a message. That says nothing about its health or its pace.
func (d *Dealer) Declined(t *Taker, now time.Duration) {
	d.now = now
	t.answered(1, now)
}

// TimedOut records that a message has timed out at a taker, which had it since the given time.
func (d *Dealer) TimedOut(t *Taker, since, now time.Duration) {
	if t.node == nil { // the other node limits its own consumers
		t.window.timedOut(t, d.usual.shortest, since, now)
	}
	d.now = now
	t.trouble.failed(&d.usual, t.unanswered, since, now)
	d.reviewLater(t)
}

// AnsweredLate records that a consumer has answered a message that was no longer in flight to it.
func (d *Dealer) AnsweredLate(t *Taker, now time.Duration) {
	d.now = now
	t.answered(1, now)
	t.window.answeredLate(now)
}

func (t *Taker) answered(n int, now time.Duration) {
	t.answeredAt = now
	t.window.answers.add(n, t.window.timeout, now)
}

// reviewLater makes Check review a taker when its limit or load may change.
func (d *Dealer) reviewLater(t *Taker) {
	if t.waker == nil {
		return
	}
	d.checkBy(t.nextChange(d.now))
	if !t.resting {
		t.resting, d.resting = true, append(d.resting, t)
	}
}

// isOwnFault reports whether a taker fails while another succeeds. A success from before its failures counts only briefly,
// because the messages since may all be bad. It counts longer if a mistake would use up their attempts.
func (d *Dealer) isOwnFault(t *Taker, isAtRisk bool) bool {
	since := d.now - witnessLife
	if !isAtRisk {
		since = max(since, min(t.trouble.since, d.now-maxRest))
	}
	return d.witness.taker != t && d.witness.succeededSince(since)
}

// review applies the time that has passed without an answer.
func (t *Taker) review(now time.Duration) {
	if now >= t.window.forgetAt() {
		t.window.overdue = 0
	}
	if n, _ := t.trouble.steps(now); n == probationSteps {
		t.trouble.onProbation = false
	}
}

// nextChange returns when its limit or load may change next without an answer, or Never.
func (t *Taker) nextChange(now time.Duration) time.Duration {
	next := Never
	if rest := t.trouble.rest(now); rest > 0 {
		next = now + rest
	}
	if t.trouble.onProbation {
		_, step := t.trouble.steps(now)
		next = min(next, step)
	}
	if t.window.overdue > 0 {
		next = min(next, t.window.forgetAt())
	}
	return next
}

// limit returns how many messages may be in flight to a taker, whatever its RDY is.
func (t *Taker) limit(now time.Duration) int {
	n := math.MaxInt
	if t.window.size > 0 {
		n = t.window.size - t.window.overdue
	}
	if t.trouble.onProbation {
		n = min(n, t.trouble.allowed(now))
	}
	return n
}

// Withheld says why a taker with room may get no message although some wait, or is empty. The text can follow "it is".
func (d *Dealer) Withheld(t *Taker) string {
	switch w := &t.window; {
	case t.node == nil && t.unanswered >= t.ready:
		return ""
	case w.size > 0 && w.overdue > 0:
		return fmt.Sprintf("limited to %d after timeouts, and still holds %d that timed out", w.size, w.overdue)
	case w.size > 0 && w.size < t.ready:
		return fmt.Sprintf("limited to %d after timeouts", w.size)
	case t.trouble.onProbation:
		return fmt.Sprintf("slowed after %d failures in a row", t.trouble.failures)
	case t.absent:
		return "passed over for not reading the connection"
	case t.node == nil && d.supply.Reserved > 0:
		return "kept free for older messages of another node"
	case t.node == nil && t.room > 0 && d.relayedRoom(t) == 0:
		return "given no further messages of other nodes until it has started those that it has"
	case d.crowd.holding:
		return "left out for a moment, until more nodes come to share a burst"
	}
	return ""
}

// Works reports whether the taker is ready for messages, and neither on probation nor letting them time out.
func (t *Taker) Works() bool { return t.ready > 0 && !t.trouble.onProbation && t.window.timeouts == 0 }

// Reached returns when the newest first attempt that the taker has finished was sent.
func (t *Taker) Reached() time.Duration { return t.window.reached }

// held returns how many messages a consumer probably has.
func (t *Taker) held() int { return t.unanswered + t.window.overdue }

// isIdle reports whether a consumer has nothing to do, and is not resting after a failure.
func (t *Taker) isIdle(now time.Duration) bool {
	return t.held()+t.granted == 0 && t.trouble.rest(now) == 0
}

// silence returns for how long a consumer has owed an answer.
func (t *Taker) silence(now time.Duration) time.Duration {
	if t.held() == 0 {
		return 0
	}
	return now - max(t.answeredAt, t.busySince)
}

// stallWeight multiplies a silence that lasts longer than a message usually takes. A job that is overdue is probably a
// long one.
const stallWeight = 3

// load returns the load of a taker, without its grant.
func (d *Dealer) load(t *Taker) Load {
	pace, usual := d.usual.pace(), d.usual.silence()
	if slowness := float64(t.quickest) / float64(usual); slowness > 1.5 && d.usual.took > 0 {
		pace = scaled(pace, slowness)
	}
	if t.node != nil {
		l := *t.node
		l.Pace = pace
		return l
	}
	l := Load{Room: t.room, Consumers: 1, Pace: pace, Delay: t.trouble.rest(d.now)}
	if l.Delay == 0 {
		l.Free = min(max(t.handlers.atOnce()-t.held(), 0), t.room)
	}
	l.Ahead = t.held() + l.Free
	if !d.usual.inBatches() { // otherwise it may be waiting for more messages
		l.Delay += stallWeight * max(t.silence(d.now)-usual, 0)
	}
	return l
}

// mayTrySecond reports whether a consumer that has one message should get another, to show whether it has a second
// handler. Under a light load it would otherwise never have two.
func (d *Dealer) mayTrySecond(t *Taker) bool {
	isOnTime := t.silence(d.now) < d.usual.took/2 && t.trouble.failures == 0
	return t.held()+t.granted == 1 && isOnTime && !t.handlers.areAll()
}
