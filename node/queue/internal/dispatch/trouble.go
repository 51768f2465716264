package dispatch

import "time"

// trouble keeps a taker that fails its messages from attracting them all. It answers at once, and so would always look
// idle.
//
// After a failure it rests for as long as it has been failing, or as the messages would have occupied a healthy
// consumer. That only lets others go first. If it keeps failing while another taker succeeds, it is on probation: it
// gets one message after a short step, and eight times as many after each further step without a failure. So it has its
// whole RDY three seconds after its last failure, however long its jobs take. A success ends both at once.
//
// Beside long jobs, such probes would make dead letters faster than the others finish jobs. So once they use up limited
// attempts, the first step may last as long as a job.
type trouble struct {
	failures    int           // in a row
	since, last time.Duration // when they began, and the latest
	restsUntil  time.Duration
	onProbation bool
	firstStep   time.Duration // the limit of the first step, if that is above probationStep
	older       int           // messages that it has held since before its last failure; they may be long jobs
	failing     float32       // the share of failures among its latest answers
}

const (
	minRest = 10 * time.Millisecond
	maxRest = 3 * time.Second

	probationAfter = 5 // failures in a row
	probationSteps = 4
	probationStep  = maxRest / probationSteps // at most
	maxFirstStep   = 10 * time.Second
)

func (t *trouble) succeeded() { *t = trouble{failing: t.failing * 7 / 8} }

// failed records a failure of a message that the taker has had since the given time.
func (t *trouble) failed(u *usual, held int, since, now time.Duration) {
	if t.failures++; t.failures == 1 {
		t.since = since
	}
	t.older, t.last, t.failing = held, now, (7*t.failing+1)/8
	asIfHandled := min(t.rest(now)+u.pace(), 2*u.took)
	t.restsUntil = now + max(t.duration(maxRest), asIfHandled)
}

func (t *trouble) isHealthy() bool { return t.failing < 0.25 }

func (t *trouble) keepsFailing() bool {
	return t.failures >= probationAfter && t.last-t.since >= minRest
}

// rest returns how much of its rest is left.
func (t *trouble) rest(now time.Duration) time.Duration {
	return max(t.restsUntil-now, 0)
}

// duration returns for how long it has been failing, up to a limit.
func (t *trouble) duration(limit time.Duration) time.Duration {
	return min(max(t.last-t.since, minRest), limit)
}

// steps returns how many steps of its probation have passed, and when the next one will have.
func (t *trouble) steps(now time.Duration) (n int, next time.Duration) {
	step := t.duration(probationStep)
	start := t.last + max(t.duration(t.firstStep)-step, 0)
	passed := max(now-start, 0) / step
	return int(min(passed, probationSteps)), start + (passed+1)*step
}

// allowed returns how many messages a taker on probation may have.
func (t *trouble) allowed(now time.Duration) int {
	n, _ := t.steps(now)
	return t.older + (1<<(3*n))/8
}

// witness is the healthy taker that has finished a message last. It shows that the channel's messages can be handled.
type witness struct {
	taker *Taker
	at    time.Duration
}

const witnessLife = time.Minute

// succeededSince reports whether the witness has finished a message after a time, and is still healthy.
func (w witness) succeededSince(since time.Duration) bool {
	return w.taker != nil && w.taker.waker != nil && w.taker.trouble.isHealthy() && w.at > since
}

// forgetIfEnded is called when a taker joins, which may be the next run of the witness's program.
// Until then the witness counts, because it may only be sleeping or polling another node.
func (w *witness) forgetIfEnded() {
	if w.taker != nil && w.taker.mayHaveEnded {
		*w = witness{}
	}
}
