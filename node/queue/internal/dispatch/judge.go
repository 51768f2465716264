package dispatch

import (
	"fmt"
	"math"
	"time"
)

// This file is the one place that judges a recipient. Answers come in at its top, and limits and
// loads go out at its bottom. Only a limit can withhold a message; a load chooses between
// recipients.

// behaviour is what a recipient's answers have shown.
type behaviour struct {
	// answeredAt is when the recipient last answered, in time or not.
	answeredAt time.Duration

	// busySince is when it last got a message while it had none.
	busySince time.Duration

	// quickest is about the shortest time from delivery to FIN among its latest answers, or 0 before
	// the first. It rises with each slower answer.
	quickest time.Duration

	// handlers estimates how many messages the consumer works on at once.
	handlers handlers

	// health tracks failures, so that a recipient which fails quickly does not attract all messages.
	health health

	// window limits the messages in flight to a consumer in whose own queue they time out.
	window window
}

// Answer describes the FINs that a recipient has sent together. All fields but Count are about the
// last one.
type Answer struct {
	Count int

	// Took is the time since the message's delivery.
	Took time.Duration

	// Position is how many unanswered messages the recipient had at that delivery, this one
	// included.
	Position int

	// Overtook counts the messages that were delivered before it, and are still unanswered.
	Overtook int

	// IsRetry is set if the message has been delivered more than once. The FIN may then be meant for
	// an earlier delivery.
	IsRetry bool
}

// Finished records FINs of a recipient. They end its series of failures, and update the estimates of
// its speed and concurrency. Set must follow, as it must after the other kinds of answers.
func (d *Dispatcher) Finished(r *Recipient, a Answer, now time.Duration) {
	d.now, a.Took = now, max(a.Took, 1)
	if r.waker == nil {
		return
	}
	gap := r.silence(now)
	if a.Count > 1 {
		gap = 0
	}
	r.answered(a.Count, now)
	if r.health.succeeded(); r.health.isHealthy() {
		d.lastSuccess = success{r, now}
	}
	if a.IsRetry && r.window.overdue > 0 { // it may answer a delivery that timed out, so Took is too short
		return
	}
	if r.quickest += r.quickest / 8; r.quickest == 0 || a.Took < r.quickest {
		r.quickest = a.Took
	}
	if r.node == nil && !a.IsRetry {
		r.handlers.finished(a, r.held(), &d.baseline, gap, now)
	}
	if r.node == nil || d.consumers == 0 {
		d.baseline.finished(a, gap)
	}
	r.window.finished(a, r.ready, now)
}

// Requeued records that a recipient has failed a message, so that others go first for a while.
// isAtRisk says that the message had been delivered before, and that its attempts are limited.
func (d *Dispatcher) Requeued(r *Recipient, isAtRisk bool, now time.Duration) {
	r.answered(1, now)
	d.now = now
	r.health.failed(&d.baseline, r.unanswered, now, now)
	r.health.onProbation = r.health.keepsFailing() && d.isOwnFault(r, isAtRisk)
	if isAtRisk && d.lastSuccess.succeededSince(r.health.since) {
		r.health.firstStep = min(d.baseline.took, maxFirstStep)
	}
	d.reviewLater(r)
}

// Declined records that a recipient has rejected or postponed a message. That says nothing about its
// health or its pace.
func (d *Dispatcher) Declined(r *Recipient, now time.Duration) {
	d.now = now
	r.answered(1, now)
}

// TimedOut records that a message has timed out at a recipient, which had it since the given time.
func (d *Dispatcher) TimedOut(r *Recipient, since, now time.Duration) {
	if r.node == nil { // the other node limits its own consumers
		r.window.timedOut(r, d.baseline.shortest, since, now)
	}
	d.now = now
	r.health.failed(&d.baseline, r.unanswered, since, now)
	d.reviewLater(r)
}

// AnsweredLate records that a consumer has answered a message that was no longer in flight to it.
func (d *Dispatcher) AnsweredLate(r *Recipient, now time.Duration) {
	d.now = now
	r.answered(1, now)
	r.window.answeredLate(now)
}

// answered records n answers of any kind.
func (r *Recipient) answered(n int, now time.Duration) {
	r.answeredAt = now
	r.window.answers.add(n, r.window.timeout, now)
}

// reviewLater makes Check review a recipient when its limit or load may change.
func (d *Dispatcher) reviewLater(r *Recipient) {
	if r.waker == nil {
		return
	}
	d.checkBy(r.nextChange(d.now))
	if !r.awaitsReview {
		r.awaitsReview, d.toReview = true, append(d.toReview, r)
	}
}

// isOwnFault reports whether a recipient fails while another succeeds. A success from before its
// failures counts only briefly, because the messages since may all be bad. It counts longer if a
// mistake would use up their attempts.
func (d *Dispatcher) isOwnFault(r *Recipient, isAtRisk bool) bool {
	since := d.now - successLife
	if !isAtRisk {
		since = max(since, min(r.health.since, d.now-maxPenalty))
	}
	return d.lastSuccess.recipient != r && d.lastSuccess.succeededSince(since)
}

// review ends the restrictions that lapse with time: it forgets the timed-out messages that the
// recipient was assumed to still hold, and ends a probation whose last step has passed.
func (r *Recipient) review(now time.Duration) {
	if now >= r.window.forgetAt() {
		r.window.overdue = 0
	}
	if n, _ := r.health.steps(now); n == probationSteps {
		r.health.onProbation = false
	}
}

// nextChange returns when its limit or load may change next without an answer, or Never.
func (r *Recipient) nextChange(now time.Duration) time.Duration {
	next := Never
	if rest := r.health.penalty(now); rest > 0 {
		next = now + rest
	}
	if r.health.onProbation {
		_, step := r.health.steps(now)
		next = min(next, step)
	}
	if r.window.overdue > 0 {
		next = min(next, r.window.forgetAt())
	}
	return next
}

// limit returns how many messages may be in flight to a recipient, whatever its RDY is.
func (r *Recipient) limit(now time.Duration) int {
	n := math.MaxInt
	if r.window.size > 0 {
		n = r.window.size - r.window.overdue
	}
	if r.health.onProbation {
		n = min(n, r.health.allowed(now))
	}
	return n
}

// Withheld says why a recipient with room may get no message although some wait, or is empty. The
// text can follow "it is".
func (d *Dispatcher) Withheld(r *Recipient) string {
	switch w := &r.window; {
	case r.node == nil && r.unanswered >= r.ready:
		return ""
	case w.size > 0 && w.overdue > 0:
		return fmt.Sprintf("limited to %d after timeouts, and still holds %d that timed out", w.size, w.overdue)
	case w.size > 0 && w.size < r.ready:
		return fmt.Sprintf("limited to %d after timeouts", w.size)
	case r.health.onProbation:
		return fmt.Sprintf("slowed after %d failures in a row", r.health.failures)
	case r.absent:
		return "passed over for not reading the connection"
	case r.node == nil && d.supply.Reserved > 0:
		return "kept free for older messages of another node"
	case r.node == nil && r.room > 0 && d.relayedRoom(r) == 0:
		return "given no further messages of other nodes until it has started those that it has"
	case d.crowd.holding:
		return "left out for a moment, until more nodes come to share a burst"
	}
	return ""
}

// Works reports whether the recipient is ready for messages, and neither on probation nor letting
// them time out.
func (r *Recipient) Works() bool {
	return r.ready > 0 && !r.health.onProbation && r.window.timeouts == 0
}

// Reached returns when the newest first attempt that the recipient has finished was sent.
func (r *Recipient) Reached() time.Duration { return r.window.reached }

// held returns how many messages a consumer probably has: those in flight, and those that have timed
// out and may still be in its own queue.
func (r *Recipient) held() int { return r.unanswered + r.window.overdue }

// isIdle reports whether a consumer has nothing to do, and has no penalty for a failure.
func (r *Recipient) isIdle(now time.Duration) bool {
	return r.held()+r.granted == 0 && r.health.penalty(now) == 0
}

// silence returns for how long a consumer has held messages without answering any, or 0 if it holds
// none.
func (r *Recipient) silence(now time.Duration) time.Duration {
	if r.held() == 0 {
		return 0
	}
	return now - max(r.answeredAt, r.busySince)
}

// stallWeight multiplies a silence that lasts longer than a message usually takes. A job that is
// overdue is probably a long one. A lower weight queues messages behind it; a higher one avoids
// consumers that are only a little late.
const stallWeight = 3

// load estimates how soon a recipient would start more messages, leaving out those that it has been
// granted and not fetched. For another node, it is the last known load with the pace measured here.
func (d *Dispatcher) load(r *Recipient) Load {
	pace, usual := d.baseline.pace(), d.baseline.silence()
	if slowness := float64(r.quickest) / float64(usual); slowness > 1.5 && d.baseline.took > 0 {
		pace = scaled(pace, slowness)
	}
	if r.node != nil {
		l := *r.node
		l.Pace = pace
		return l
	}
	l := Load{Room: r.room, Consumers: 1, Pace: pace, Delay: r.health.penalty(d.now)}
	if l.Delay == 0 {
		l.Free = min(max(r.handlers.atOnce()-r.held(), 0), r.room)
	}
	l.Ahead = r.held() + l.Free
	if !d.baseline.inBatches() { // otherwise it may be waiting for more messages
		l.Delay += stallWeight * max(r.silence(d.now)-usual, 0)
	}
	return l
}

// mayTrySecond reports whether a consumer that has one message should get another, to show whether
// it has a second handler. Under a light load it would otherwise never have two.
func (d *Dispatcher) mayTrySecond(r *Recipient) bool {
	isOnTime := r.silence(d.now) < d.baseline.took/2 && r.health.failures == 0
	return r.held()+r.granted == 1 && isOnTime && !r.handlers.isSettled()
}
