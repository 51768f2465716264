package dispatch

import "time"

// window limits a consumer whose RDY is more than it can work off within the timeout. Its messages time out while they wait in its own
// queue. If each timeout made room for another message, all would, and each job would run again and again.
//
// The window closes by half when messages time out in a row and the consumer is working nevertheless. It opens by one for each message that
// shows that one more would be finished in time. A consumer that never answers keeps its RDY, as with a stock nsqd.
type window struct {
	timeout   time.Duration
	size      int           // 0 is no limit
	changedAt time.Duration // when it was closed, or was last found to fit
	closedAt  time.Duration

	timeouts int  // in a row
	wasSlow  bool // its last answer took over half the timeout

	overdue  int           // messages that have timed out, and that it probably still holds
	forgetAt time.Duration // if it has not answered any by then, it has dropped them
}

const (
	closeAfter = 4   // timeouts in a row
	fillShare  = 0.7 // of the timeout, that the messages in a window may take
	reopenIn   = 10  // timeouts
)

func (w *window) timedOut(unanswered int, pace, now time.Duration) {
	w.timeouts++
	w.overdue++
	w.expectLateAnswer(pace, now)
	if w.wasSlow {
		w.close(unanswered, now)
	}
}

func (w *window) answeredLate(unanswered int, pace, now time.Duration) {
	w.close(unanswered+w.overdue, now)
	w.overdue = max(w.overdue-1, 0)
	w.expectLateAnswer(pace, now)
}

func (w *window) expectLateAnswer(pace, now time.Duration) {
	w.forgetAt = now + w.timeout
	if pace > 0 {
		w.forgetAt = min(w.forgetAt, now+max(8*pace, time.Second))
	}
}

func (w *window) forgetOverdue(now time.Duration) {
	if now >= w.forgetAt {
		w.overdue = 0
	}
}

// close halves the window of a consumer that holds some messages. It takes one timeout to see whether that was enough.
func (w *window) close(held int, now time.Duration) {
	if w.timeouts < closeAfter || (w.size > 0 && now-w.closedAt < w.timeout) {
		return
	}
	if w.size > 0 {
		held = w.size
	}
	w.size, w.closedAt, w.changedAt = max(held/2, 1), now, now
}

// finished learns from n messages that were finished in time, as Dealer.Finished describes them.
func (w *window) finished(n int, took time.Duration, position, ready int, now time.Duration) {
	w.timeouts, w.wasSlow = 0, took > w.timeout/2
	if w.size == 0 {
		return
	}
	budget := fillShare * float64(w.timeout)
	fits := int(budget * float64(position) / float64(max(took, 1)))
	switch {
	case float64(took) <= budget:
		w.size, w.changedAt = max(w.size, min(w.size+n, fits)), now
	case now-w.changedAt > reopenIn*w.timeout: // its jobs take this long however few it has, so only a try shows whether it has more handlers
		w.size, w.changedAt = 2*w.size, now
	}
	if ready > 0 && w.size >= ready {
		w.size = 0
	}
}
