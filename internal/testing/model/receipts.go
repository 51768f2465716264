package model

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A worker that uses HTTP is a consumer like any other. It is promised three things more, and long jobs some others (held.go):
//
//   - Any node accepts the receipt of a delivery that has not ended ("receipt").
//   - No node accepts that of a delivery that has ended ("receipt"). The model does not count such an answer, so it also
//     objects to any effect of it.
//   - A poll gets no job once its node can know that the worker has hung up ("hang-up").

// Verdict is an answer to a delivery over HTTP, named like its route.
type Verdict string

// The verdicts.
const (
	Finish   Verdict = "finish"
	Fail     Verdict = "fail"
	Reject   Verdict = "reject"
	Postpone Verdict = "postpone"
	Touch    Verdict = "touch"
)

// Receipt stands for one delivery over HTTP.
type Receipt struct {
	m        *Model
	consumer Consumer
	body     string

	// msg is nil if the message comes from another topic.
	msg *message

	// delivery is its number among the deliveries that consumers have seen of its debt.
	delivery int

	// seen is when it arrived, and expires is the latest end of its timeout.
	seen, expires time.Duration

	// answered is set once a verdict other than Touch was sent, and spent once one was accepted.
	answered, spent bool

	// spentAt is when that verdict was accepted, and spentInFault is set if the mesh was not stable then.
	spentAt      time.Duration
	spentInFault bool

	hold hold
}

// Poll is Connect for a worker that uses HTTP. Its subscription lasts between its requests, and until its last receipt
// has ended.
func (m *Model) Poll(c Consumer) (ended func()) {
	m.topic(c.Topic).channel(c.Channel).usage.ready = 0 // it has no fixed RDY
	return m.Connect(c)
}

// Receipt returns the receipt of the delivery that Delivered has just checked.
func (m *Model) Receipt(c Consumer, body string) *Receipt {
	r := &Receipt{m: m, consumer: c, body: body, seen: m.now(), expires: m.now() + m.timeout}
	if msg := m.messages[body]; msg != nil && msg.topic == m.topic(c.Topic) {
		r.msg, r.delivery = msg, msg.debt(c.Channel).deliveries
	}
	return r
}

// IsSpent reports whether a node has accepted a verdict that ends the delivery.
func (r *Receipt) IsSpent() bool { return r.spent }

// Left returns for how long the delivery may last without another answer.
func (r *Receipt) Left() time.Duration {
	if r.spent {
		return 0
	}
	return max(r.expires-r.m.now(), 0)
}

// Answer says that a request with the receipt begins. It returns the function to call with the outcome, which is
// Refused for a stale receipt. If there is none within AnswerTime, call it with Unknown.
func (r *Receipt) Answer(v Verdict, delay time.Duration) func(Outcome) {
	m := r.m
	m.passTime()
	if r.spent && r.mayWorkAgain() {
		r.apply(v, delay)
		r.doubt()
		return func(Outcome) {}
	}
	if r.spent || (m.now() > r.expires+transit && !r.mayOutlastTimeout()) {
		return func(o Outcome) { r.checkStale(v, o) }
	}
	liveUntil, judgeHeld := time.Duration(0), r.beginHeldAnswer(v)
	if !r.answered { // otherwise it repeats a request whose outcome is unknown
		liveUntil = r.apply(v, delay)
	}
	r.answered = r.answered || v != Touch
	return func(o Outcome) {
		m.passTime()
		r.checkLive(v, o, liveUntil)
		judgeHeld(o)
		switch {
		case v != Touch:
			if o == OK && !r.spent {
				r.spent, r.spentAt, r.spentInFault = true, m.now(), !m.isStable()
			}
		case o == OK:
			r.expires = max(r.expires, m.now()+m.timeout)
		case o == Unknown: // it may yet arrive, until the last moment
			r.expires += m.timeout + transit
		}
		if o != OK {
			r.doubt()
		}
	}
}

// mayOutlastTimeout reports whether a new leader, or a node that has restarted or stalled, may still wait for the receipt.
func (r *Receipt) mayOutlastTimeout() bool {
	isLatest := r.msg != nil && r.msg.debt(r.consumer.Channel).deliveries == r.delivery
	return isLatest && r.msg.durable && !r.m.undisturbedSince(r.msg.topic, r.seen-Settle)
}

// mayWorkAgain reports whether a fault may have undone the verdict that spent the receipt. The journal then still has the job in flight,
// and takes another answer to it. A verdict that a stable mesh has had the time to store is final.
func (r *Receipt) mayWorkAgain() bool {
	mayBeUndone := r.m.wasDisruptedSoonAfter(r.spentAt) || (r.spentInFault && r.m.lastDisruption >= r.spentAt)
	return mayBeUndone && r.mayOutlastTimeout()
}

// AnswerTime is the time in which any node answers a request with receipts, when there is no fault.
const AnswerTime = transit

// apply records a verdict. It returns until when the node surely has the delivery, or 0.
func (r *Receipt) apply(v Verdict, delay time.Duration) (liveUntil time.Duration) {
	m, c := r.m, r.consumer
	d := m.debtOfAnswer(c, r.body)
	if d != nil && d.deliveries != r.delivery { // the debt's state is that of a later delivery
		r.doubt()
	}
	if d != nil && d.exact && d.state == inFlight {
		liveUntil = d.notBefore
	}
	switch v {
	case Finish:
		m.Finished(c, r.body)
	case Fail:
		m.Requeued(c, r.body, delay)
	case Reject:
		m.Rejected(c, r.body)
	case Postpone:
		m.Postponed(c, r.body, delay)
	case Touch:
		m.Touched(c, r.body)
	}
	return liveUntil
}

// doubt records that a verdict may have missed its delivery, like one that a TCP consumer sends too late.
func (r *Receipt) doubt() {
	if r.msg != nil {
		d := r.msg.debt(r.consumer.Channel)
		d.exact, d.delivery.late = false, true
	}
}

func (r *Receipt) checkStale(v Verdict, o Outcome) {
	invariants.Sometimes("check: a stale receipt is refused")
	if o == OK {
		r.m.Broken("receipt", "a node accepted a %s of %s in %s, whose delivery had ended", v, Name(r.body), r.consumer.Channel)
	}
}

func (r *Receipt) checkLive(v Verdict, o Outcome, liveUntil time.Duration) {
	m, msg := r.m, r.msg
	if m.now() >= liveUntil || !msg.debt(r.consumer.Channel).exact || !m.undisturbedSince(msg.topic, r.seen-Settle) {
		return
	}
	invariants.Sometimes("check: any node accepts a receipt")
	if o != OK {
		m.Broken("receipt", "a node did not accept a %s of %s in %s, which was in flight", v, msg, r.consumer.Channel)
	}
}

// HangUp says that a worker hangs up in a poll. It returns the function to call with the number of jobs that the node
// has written nevertheless. Those are deliveries.
func (m *Model) HangUp(c Consumer) func(jobs int) {
	at := m.now()
	return func(jobs int) {
		if !m.isStable() || m.lastDisruption > at-Settle {
			return
		}
		invariants.Sometimes("check: a poll that is hung up gets no job")
		if late := m.now() - at; jobs > 0 && late > m.sharing.news {
			m.Broken("hang-up", "%s/%s gave %d jobs to a poll on node %d, %v after it was hung up", c.Topic, c.Channel, jobs, c.Node, late)
		}
	}
}
