package dispatch

import "time"

// trouble keeps a taker that fails its messages from attracting them all. It answers at once, and so would always look idle.
//
// After a failure it counts as busy for as long as it has been failing, which doubles with each probe. That only lets others go first. If
// it keeps failing while others succeed, the fault is its own and not that of the messages: it then gets nothing during that time, and one
// message afterwards. A success ends both, and that probation also ends when no other taker succeeds any more.
type trouble struct {
	failures     int           // in a row
	since, until time.Duration // when they began, and until when it counts as busy
	onProbation  bool
	older        int     // messages that it has held since before its last requeue; they may be long jobs, and are no probes
	failing      float32 // the share of failures among its latest answers
}

const (
	minRest = 10 * time.Millisecond
	maxRest = 10 * time.Second

	probationAfter = 5           // failures in a row
	reviewGap      = time.Second // between two checks whether others still succeed
	healthyShare   = 0.25        // of failures
	failingFade    = 7.0 / 8

	witnessLife = time.Minute
)

func (t *trouble) succeeded() { *t = trouble{failing: t.failing * failingFade} }

// failed records a failure of a message that the taker has had since the given time.
func (t *trouble) failed(since, now time.Duration, othersSucceed bool) {
	if t.failures++; t.failures == 1 {
		t.since = since
	}
	t.older = 0
	t.failing = t.failing*failingFade + (1 - failingFade)
	t.until = now + min(max(now-t.since, minRest), maxRest)
	t.onProbation = othersSucceed && t.failures >= probationAfter && now-t.since >= minRest
}

func (t *trouble) isHealthy() bool { return t.failing < healthyShare }

// allowed returns how many messages a taker on probation may have. One that collects batches needs a whole one as a probe.
func (t *trouble) allowed(now time.Duration, batch int) int {
	if now < t.until {
		return 0
	}
	return t.older + max(batch, 1)
}

// witness is the healthy consumer that has finished a message last. It shows that the channel's messages can be handled.
type witness struct {
	taker *Taker
	at    time.Duration
}

func (w witness) holds(now time.Duration) bool {
	return w.taker != nil && w.taker.waker != nil && w.taker.trouble.isHealthy() && now-w.at < witnessLife
}

// othersSucceed reports whether another taker than t, here or on another node, is finishing its messages.
func (d *Dealer) othersSucceed(t *Taker) bool {
	if d.witness.taker != t && d.witness.holds(d.now) {
		return true
	}
	for _, other := range d.nodes {
		if other != t && other.node.load.Healthy && other.trouble.isHealthy() {
			return true
		}
	}
	return false
}

// Works reports whether the taker is ready for messages, and neither on probation nor letting them time out.
func (t *Taker) Works() bool { return t.ready > 0 && !t.trouble.onProbation && t.window.timeouts == 0 }
