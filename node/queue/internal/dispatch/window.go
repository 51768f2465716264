package dispatch

import "time"

// window limits a consumer whose RDY is more than it can work off within the timeout. Its messages
// time out while they wait in its own queue. If each timeout made room for another message, all
// would, and each job would run again and again.
//
//	event                                                     the size becomes
//	messages time out in a row, and the consumer holds more   half of those answers, or its handlers if those are more
//	than it has answered during a timeout
//	an answer shows that more would be in time                one more
//	a while passes without a sign that messages queue         twice as much, as a trial
//	no message within the window has been in time             its RDY, because the jobs themselves are too long
//
// A consumer that never answers keeps its RDY, as with a stock nsqd.
type window struct {
	// timeout is the time that the consumer has for a message.
	timeout time.Duration

	// size is how many messages the consumer may hold, the overdue ones included. 0 is no limit.
	size int

	// shrunkAt is when size was last lowered. Timeouts of messages that were sent before then are
	// ignored, so it lies in the future after a limit has not helped.
	shrunkAt time.Duration

	// quickest is the shortest time to a FIN since size was lowered, or 0 if none has been in time.
	quickest time.Duration

	// trialAt is the earliest time at which size may double.
	trialAt time.Duration

	// relapses counts how often size had to be lowered, up to maxRelapses. Each time quadruples the
	// wait before size may double again.
	relapses int

	// reached is when the newest first attempt that the consumer has finished was sent. Older
	// deliveries wait in no queue.
	reached time.Duration

	// timeouts counts the timeouts since its last FIN.
	timeouts int

	// answers counts its answers during a timeout, which shows how many messages it can work off.
	answers rateCounter

	// overdue counts the messages that have timed out, and that it probably still holds.
	overdue int

	// lateAt is the time of the last timeout or late answer.
	lateAt time.Duration
}

const (
	// shrinkAfter is the number of timeouts in a row that set a limit. With fewer, some long jobs
	// throttle a consumer; with more, more jobs run twice first.
	shrinkAfter = 4

	// fillShare is the part of the timeout that the messages in a window may take. If it is higher,
	// uneven jobs time out again; if it is lower, handlers stay idle.
	fillShare = 0.7

	// maxRelapses bounds the growth of the wait for a trial. With fewer, failed trials repeat jobs
	// more often; with more, a recovered consumer stays limited longer.
	maxRelapses = 3

	// giveUpFor is for how many timeouts no limit is set after one has not helped. With fewer, long
	// jobs are throttled for nothing; with more, a real queue is noticed late.
	giveUpFor = 16
)

// rateCounter counts events in periods.
type rateCounter struct {
	// began is the start of the current period.
	began time.Duration

	current, previous int
}

// add counts n events. It returns the count of the current period or of the one before, whichever is
// higher, as an estimate of the events per period.
func (c *rateCounter) add(n int, period, now time.Duration) int {
	if age := now - c.began; age >= 2*period {
		*c = rateCounter{began: now}
	} else if age >= period {
		*c = rateCounter{began: c.began + period, previous: c.current}
	}
	c.current += n
	return max(c.current, c.previous)
}

// timedOut records the timeout of a message that was sent at the given time. It lowers the
// consumer's limit if messages seem to time out in its own queue, and lifts a limit that has not
// helped. No job is known to take less than shortest.
func (w *window) timedOut(r *Recipient, shortest, sent, now time.Duration) {
	if sent < w.reached { // a later message has overtaken it, so it was dropped or is a long job, and is in no queue
		return
	}
	answers := w.answers.add(0, w.timeout, now)
	fits := max(answers, r.handlers.certain())
	if shortest == 0 || shortest > w.timeout/2 { // such jobs can be late without any queue
		fits += fits / 2
	}
	hasQueue := r.answeredAt > sent && min(r.held(), r.ready) > fits
	w.timeouts, w.overdue, w.lateAt = w.timeouts+1, w.overdue+1, now
	switch isLimited := w.size > 0 && w.size < r.ready; {
	case sent <= w.shrunkAt && w.size > 0: // the present size had no part in it
	case isLimited && (w.quickest == 0 || r.answeredAt <= sent): // the limit has not helped
		w.size, w.shrunkAt = r.ready, now+giveUpFor*w.timeout
	case hasQueue && (isLimited || w.timeouts >= shrinkAfter):
		w.size, w.shrunkAt, w.quickest = max(answers/2, r.handlers.certain()), now, 0
		w.trialAt, w.relapses = now+w.timeout<<(2*w.relapses), min(w.relapses+1, maxRelapses)
	}
}

// answeredLate records that the consumer holds one overdue message less.
func (w *window) answeredLate(now time.Duration) {
	w.overdue, w.lateAt = max(w.overdue-1, 0), now
}

// forgetAt returns when the consumer is taken to have dropped its overdue messages, unless it answers one.
func (w *window) forgetAt() time.Duration {
	gap := w.timeout / time.Duration(max(w.answers.current, w.answers.previous, 1))
	return w.lateAt + min(max(8*gap, time.Second), w.timeout)
}

// finished records a FIN that came before its timeout. It raises the consumer's limit if more
// messages would be in time too, or doubles it as a trial. The limit ends once it reaches ready, the
// RDY count.
func (w *window) finished(a Answer, ready int, now time.Duration) {
	w.timeouts = 0
	if !a.IsRetry {
		w.reached = max(w.reached, now-a.Took)
	}
	if w.size == 0 {
		if now > w.trialAt+4*w.timeout {
			w.relapses = 0
		}
		return
	}
	if w.quickest == 0 || a.Took < w.quickest {
		w.quickest = a.Took
	}
	fits := int(fillShare * float64(w.timeout) * float64(a.Position) / float64(a.Took))
	hasQueued := a.Took > w.quickest+w.quickest/4
	switch {
	case fits > w.size:
		w.size, w.trialAt = min(w.size+a.Count, fits), max(w.trialAt, now+w.timeout)
	case now >= w.trialAt && !hasQueued:
		w.size, w.trialAt = 2*w.size, now+w.timeout
	}
	if ready > 0 && w.size >= ready {
		w.size = 0
	}
}
