package dispatch

import "time"

// window limits a consumer whose RDY is more than it can work off within the timeout. Its messages time out while they
// wait in its own queue. If each timeout made room for another message, all would, and each job would run again and
// again.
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
	timeout time.Duration
	size    int // 0 is no limit

	shrunkAt time.Duration // messages that were sent before then say nothing about the size
	quickest time.Duration // of the answers since; 0 if none has been in time
	trialAt  time.Duration // when the size may double
	relapses int           // how often it was too large; each time quadruples the wait for a trial

	reached  time.Duration // when the newest first attempt that it has finished was sent
	timeouts int           // in a row
	answers  rateCounter
	overdue  int           // messages that have timed out, and that it probably still holds
	lateAt   time.Duration // the last timeout or late answer
}

const (
	shrinkAfter = 4   // timeouts in a row
	fillShare   = 0.7 // of the timeout, that the messages in a window may take
	maxRelapses = 3
	giveUpFor   = 16 // timeouts, after a window has not helped
)

// rateCounter counts events in periods.
type rateCounter struct {
	began             time.Duration
	current, previous int
}

// add counts n events, and returns about how many there were in the last period.
func (c *rateCounter) add(n int, period, now time.Duration) int {
	if age := now - c.began; age >= 2*period {
		*c = rateCounter{began: now}
	} else if age >= period {
		*c = rateCounter{began: c.began + period, previous: c.current}
	}
	c.current += n
	return max(c.current, c.previous)
}

// timedOut learns from the timeout of a message that was sent at the given time. No job is known to take less than
// shortest.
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
	case isLimited && (w.quickest == 0 || r.answeredAt <= sent):
		w.size, w.shrunkAt = r.ready, now+giveUpFor*w.timeout
	case hasQueue && (isLimited || w.timeouts >= shrinkAfter):
		w.size, w.shrunkAt, w.quickest = max(answers/2, r.handlers.certain()), now, 0
		w.trialAt, w.relapses = now+w.timeout<<(2*w.relapses), min(w.relapses+1, maxRelapses)
	}
}

func (w *window) answeredLate(now time.Duration) {
	w.overdue, w.lateAt = max(w.overdue-1, 0), now
}

// forgetAt returns when the consumer is taken to have dropped its overdue messages, unless it answers one.
func (w *window) forgetAt() time.Duration {
	gap := w.timeout / time.Duration(max(w.answers.current, w.answers.previous, 1))
	return w.lateAt + min(max(8*gap, time.Second), w.timeout)
}

// finished learns from an answer that was in time.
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
