package dispatch

import "time"

// health keeps a recipient that fails its messages from attracting them all. It answers at once, and so would always look
// idle.
//
// After a failure it counts as busy, as a penalty, for as long as it has been failing, or as the messages would have occupied a healthy
// consumer. That only lets others go first. If it keeps failing while another recipient succeeds, it is on probation: it
// gets one message after a short step, and eight times as many after each further step without a failure. So it has its
// whole RDY three seconds after its last failure, however long its jobs take. A success ends both at once.
//
// Beside long jobs, such probes would make dead letters faster than the others finish jobs. So once they use up limited
// attempts, the first step may last as long as a job.
type health struct {
	failures     int           // in a row
	since, last  time.Duration // when they began, and the latest
	penaltyUntil time.Duration
	onProbation  bool
	firstStep    time.Duration // the limit of the first step, if that is above probationStep
	older        int           // messages that it has held since before its last failure; they may be long jobs
	failureRate  float32       // the share of failures among its latest answers
}

const (
	minPenalty = 10 * time.Millisecond
	maxPenalty = 3 * time.Second

	probationAfter = 5 // failures in a row
	probationSteps = 4
	probationStep  = maxPenalty / probationSteps // at most
	maxFirstStep   = 10 * time.Second
)

func (h *health) succeeded() { *h = health{failureRate: h.failureRate * 7 / 8} }

// failed records a failure of a message that the recipient has had since the given time.
func (h *health) failed(b *baseline, held int, since, now time.Duration) {
	if h.failures++; h.failures == 1 {
		h.since = since
	}
	h.older, h.last, h.failureRate = held, now, (7*h.failureRate+1)/8
	asIfHandled := min(h.penalty(now)+b.pace(), 2*b.took)
	h.penaltyUntil = now + max(h.failingFor(maxPenalty), asIfHandled)
}

func (h *health) isHealthy() bool { return h.failureRate < 0.25 }

func (h *health) keepsFailing() bool {
	return h.failures >= probationAfter && h.last-h.since >= minPenalty
}

// penalty returns how much of its penalty is left.
func (h *health) penalty(now time.Duration) time.Duration {
	return max(h.penaltyUntil-now, 0)
}

// failingFor returns for how long it has been failing, up to a limit.
func (h *health) failingFor(limit time.Duration) time.Duration {
	return min(max(h.last-h.since, minPenalty), limit)
}

// steps returns how many steps of its probation have passed, and when the next one will have.
func (h *health) steps(now time.Duration) (n int, next time.Duration) {
	step := h.failingFor(probationStep)
	start := h.last + max(h.failingFor(h.firstStep)-step, 0)
	passed := max(now-start, 0) / step
	return int(min(passed, probationSteps)), start + (passed+1)*step
}

// allowed returns how many messages a recipient on probation may have.
func (h *health) allowed(now time.Duration) int {
	n, _ := h.steps(now)
	return h.older + (1<<(3*n))/8
}

// success is the healthy recipient that has finished a message last. It shows that the channel's messages can be handled.
type success struct {
	recipient *Recipient
	at        time.Duration
}

const successLife = time.Minute

// succeededSince reports whether the witness has finished a message after a time, and is still healthy.
func (s success) succeededSince(since time.Duration) bool {
	return s.recipient != nil && s.recipient.waker != nil && s.recipient.health.isHealthy() && s.at > since
}

// forgetIfEnded is called when a recipient joins, which may be the next run of the witness's program.
// Until then the witness counts, because it may only be sleeping or polling another node.
func (s *success) forgetIfEnded() {
	if s.recipient != nil && s.recipient.mayHaveEnded {
		*s = success{}
	}
}
