package delivery

import (
	"cmp"
	"maps"
	"sync"
	"time"
	"weak"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// RecentAnswers remembers the latest answers of a channel's consumers, because those may not have
// reached the journal when its leader fails. The zero value with Mu is ready.
type RecentAnswers struct {
	// Mu is the channel's lock, which callers hold for all methods.
	Mu *sync.Mutex

	// logs has a log for each source, so that a busy one cannot push out the answers for one that
	// has failed. It is nil unless expire is scheduled.
	logs map[Source]*answerLog

	// failures is apart from the logs, so that a FIN does not pay for it. It is nil while it is empty.
	failures *lastFailures
}

// lastFailures holds two generations of failed last attempts.
type lastFailures struct{ older, newer map[Delivery]Failure }

// Source is a store, or a node that relays.
type Source struct {
	Origin message.Origin

	// Node is the part of a relay tag that names the source node, and 0 for a store.
	Node uint16
}

// Remember keeps a consumer's answer, in case the journal's leader fails before it has stored that.
// now matters only for a requeue. inFlight is how many messages the channel can have in flight.
func (r *RecentAnswers) Remember(from Source, d Delivery, outcome Outcome, delay time.Duration, now int64, inFlight int) {
	if r.logs == nil {
		r.logs = map[Source]*answerLog{}
		r.expireLater()
	}
	log := r.logs[from]
	if log == nil {
		log = &answerLog{began: time.Now()}
		r.logs[from] = log
	}
	log.add(pastAnswer{d.ID, d.Published, now, delay, d.Attempt, outcome}, inFlight)
}

// failuresKept is how many failures are remembered at least, and half of how many at most. More cost
// memory; with fewer, dead letters after a failover lack their errors.
const failuresKept = 4096

// RememberFailure keeps who failed a delivery whose answer it remembers.
func (r *RecentAnswers) RememberFailure(d Delivery, f Failure) {
	if r.failures == nil {
		r.failures = &lastFailures{newer: map[Delivery]Failure{}}
	} else if len(r.failures.newer) >= failuresKept {
		r.failures.older, r.failures.newer = r.failures.newer, map[Delivery]Failure{}
	}
	r.failures.newer[d] = f
}

// Claims returns how consumers have answered the asked deliveries, for a new leader that may have
// missed that.
func (r *RecentAnswers) Claims(asked map[Delivery]bool, now int64) (all []Claim) {
	var postponed []Claim // one attempt can be postponed any number of times, and only the last counts
	for _, log := range r.logs {
		for _, answers := range [][]pastAnswer{log.older, log.newer} {
			for _, a := range answers {
				switch {
				case !asked[a.delivery()]:
				case a.outcome == Postponed:
					postponed = append(postponed, a.claim(now))
				default:
					claim := a.claim(now)
					if f := r.failures; f != nil {
						claim.Failure = cmp.Or(f.newer[claim.Delivery], f.older[claim.Delivery])
					}
					all = append(all, claim)
				}
			}
		}
	}
	for _, last := range Resolve(postponed) {
		all = append(all, *last)
	}
	return all
}

// Forget drops all answers.
func (r *RecentAnswers) Forget() {
	clear(r.logs)
	r.failures = nil
}

// expireLater schedules expire. r is a part of its channel, so the timer holds it weakly,
// or a deleted channel would stay in memory with its topic and its consumers' connections.
func (r *RecentAnswers) expireLater() {
	self := weak.Make(r)
	time.AfterFunc(answerLife, func() {
		if r := self.Value(); r != nil {
			r.expire()
		}
	})
}

// expire drops the logs that have had no answer since its last call.
func (r *RecentAnswers) expire() {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	maps.DeleteFunc(r.logs, func(_ Source, l *answerLog) bool { return !l.used })
	for _, log := range r.logs {
		log.used = false
	}
	if len(r.logs) > 0 {
		r.expireLater()
	} else {
		r.logs, r.failures = nil, nil
	}
}

const (
	// answerLife is how long an idle log is kept at least, for its journal to get another leader. If
	// it is shorter, finished jobs run again after a long outage; if it is longer, idle channels
	// keep the memory.
	answerLife = 15 * time.Minute

	// unwrittenTime is the time for an answer to get into its journal, many times the usual. If it
	// is shorter, a failover repeats finished jobs; if it is longer, the logs grow.
	unwrittenTime = 250 * time.Millisecond

	// manyAnswers ends a generation before unwrittenTime, which bounds the memory of a fast channel
	// at the same risk.
	manyAnswers = 16_384
)

// answerLog holds the latest answers for one source. Once that has failed no more messages come from
// it, so nothing pushes them out.
type answerLog struct {
	// older and newer are two generations of answers. The older one is dropped whole.
	older, newer []pastAnswer

	// began is when newer was started.
	began time.Time

	// used is set if an answer has come since the last expire.
	used bool
}

type pastAnswer struct {
	id        message.ID
	published int64

	// at is the time of a REQ on the channel's monotonic clock, and delay what it asked for. Both
	// are 0 for other answers.
	at    int64
	delay time.Duration

	attempt uint16
	outcome Outcome
}

// add appends a consumer's answer. To bound memory it drops the older half of the log once the
// journal should have stored those answers: when twice inFlight newer ones have followed, and they
// are very many or span unwrittenTime.
func (l *answerLog) add(a pastAnswer, inFlight int) {
	const checkEvery = 64 // reading the clock costs more than the rest
	if n := len(l.newer); n%checkEvery == 0 && n >= 2*inFlight && (n >= manyAnswers || time.Since(l.began) > unwrittenTime) {
		l.older, l.newer, l.began = l.newer, l.older[:0], time.Now()
	}
	l.newer, l.used = append(l.newer, a), true
}

func (a *pastAnswer) delivery() Delivery { return Delivery{a.id, a.published, a.attempt} }

// claim converts a remembered answer into the form that a new leader gets. A requeue says how long
// ago its delay began.
func (a *pastAnswer) claim(now int64) Claim {
	c := Claim{Delivery: a.delivery(), Outcome: a.outcome.WithoutVerdict()}
	if c.Outcome != a.outcome {
		c.Verdict = a.outcome
	}
	if c.Outcome == Requeued {
		c.Delay, c.Ago = a.delay, time.Duration(now-a.at)
	}
	return c
}
