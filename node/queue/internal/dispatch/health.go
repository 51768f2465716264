package dispatch

import "time"

// health keeps a recipient that fails its messages from attracting them all. It answers at once, and
// so would always look idle.
//
// After a failure it counts as busy, as a penalty, for as long as it has been failing, or as the
// messages would have occupied a healthy consumer. That only lets others go first. If it keeps
// failing while another recipient succeeds, it is on probation: it gets one message after a short
// step, and eight times as many after each further step without a failure. So it has its whole RDY
// three seconds after its last failure, however long its jobs take. A success ends both at once.
//
// Beside long jobs, such probes would make dead letters faster than the others finish jobs. So once
// they use up limited attempts, the first step may last as long as a job.
type health struct {
	// failures counts the requeues and timeouts since its last FIN.
	failures int

	// since is when the recipient's current series of failures began, and last is the time of the
	// latest failure.
	since, last time.Duration

	// penaltyUntil is the time until which other recipients go first.
	penaltyUntil time.Duration

	// onProbation is set while the recipient may have only a few messages in flight, because it keeps
	// failing while another succeeds.
	onProbation bool

	// firstStep is the longest time after a failure for which a recipient on probation gets no new
	// message. It counts only above probationStep, and keeps probes from using up attempts beside
	// long jobs.
	firstStep time.Duration

	// older counts the messages that it has held since before its last failure. They may be long
	// jobs, so they do not count against its probation.
	older int

	// failureRate is a moving average of the share of failures among its answers. It alone outlasts
	// a success.
	failureRate float32
}

const (
	// minPenalty is the penalty for a single failure. With less, a consumer that fails at once
	// attracts messages; with more, one bad job sidelines a good consumer.
	minPenalty = 10 * time.Millisecond

	// maxPenalty bounds the penalty for a series of failures, and a usual probation. With less, a
	// broken consumer uses up more attempts; with more, a repaired one stays idle.
	maxPenalty = 3 * time.Second

	// probationAfter is the number of failures in a row that a probation needs. With fewer, some bad
	// jobs slow a good consumer; with more, a broken one fails more messages first.
	probationAfter = 5

	// probationSteps is the number of steps in a probation, and probationStep their longest usual
	// duration.
	probationSteps = 4
	probationStep  = maxPenalty / probationSteps

	// maxFirstStep bounds the first step beside long jobs. With less, probes make more dead letters;
	// with more, a repaired consumer waits longer.
	maxFirstStep = 10 * time.Second
)

// succeeded ends the series of failures, with its penalty and probation.
func (h *health) succeeded() { *h = health{failureRate: h.failureRate * 7 / 8} }

// failed records a requeue or timeout, and sets the time for which other recipients go first. held
// counts the recipient's messages in flight. since is when the failure began: now for a requeue, and
// the delivery for a timeout. A series of failures is measured from the since of its first one.
func (h *health) failed(b *baseline, held int, since, now time.Duration) {
	if h.failures++; h.failures == 1 {
		h.since = since
	}
	h.older, h.last, h.failureRate = held, now, (7*h.failureRate+1)/8
	asIfHandled := min(h.penalty(now)+b.pace(), 2*b.took)
	h.penaltyUntil = now + max(h.failingFor(maxPenalty), asIfHandled)
}

// isHealthy reports whether less than a quarter of the recipient's recent deliveries have failed.
func (h *health) isHealthy() bool { return h.failureRate < 0.25 }

// keepsFailing reports whether the failures are many, and more than one batch that failed at once.
func (h *health) keepsFailing() bool {
	return h.failures >= probationAfter && h.last-h.since >= minPenalty
}

// penalty returns for how much longer other recipients go first because this one has failed, or 0.
func (h *health) penalty(now time.Duration) time.Duration {
	return max(h.penaltyUntil-now, 0)
}

// failingFor returns the time from the first to the latest failure of the current series, raised to
// minPenalty and then capped at limit.
func (h *health) failingFor(limit time.Duration) time.Duration {
	return min(max(h.last-h.since, minPenalty), limit)
}

// steps returns how many steps of probation have passed since the recipient's last failure, up to
// probationSteps, and when the next one ends. Each step lets it have more messages in flight.
func (h *health) steps(now time.Duration) (n int, next time.Duration) {
	step := h.failingFor(probationStep)
	start := h.last + max(h.failingFor(h.firstStep)-step, 0)
	passed := max(now-start, 0) / step
	return int(min(passed, probationSteps)), start + (passed+1)*step
}

// allowed returns how many messages a recipient on probation may have.
func (h *health) allowed(now time.Duration) int {
	n, _ := h.steps(now)
	return h.older + (1<<(3*n))/8 // 0, 1, 8, 64 and so on
}

// success is the latest FIN of a healthy recipient. It shows that the channel's messages can be
// handled, so that another recipient's failures are its own fault.
type success struct {
	recipient *Recipient

	// at is when the FIN came, as the time since the start of the channel.
	at time.Duration
}

// successLife is the longest time for which a success shows that messages can be handled. If it is
// shorter, a broken consumer goes unnoticed beside long jobs; if it is longer, a good one is blamed
// for bad messages.
const successLife = time.Minute

// succeededSince reports whether the success came after a time, and its recipient is still there and
// healthy.
func (s success) succeededSince(since time.Duration) bool {
	return s.recipient != nil && s.recipient.waker != nil && s.recipient.health.isHealthy() && s.at > since
}

// forgetIfEnded forgets the success of a polling consumer that may be gone. It is called when a
// recipient joins, which may be the next run of that program. Until then the success counts, because
// the consumer may only be sleeping or polling another node.
func (s *success) forgetIfEnded() {
	if s.recipient != nil && s.recipient.mayHaveEnded {
		*s = success{}
	}
}
