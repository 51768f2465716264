package delivery

import (
	"cmp"
	"maps"
	"sync"
	"time"
	"weak"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Witness remembers the latest answers of a channel's consumers, because those may not have reached the journal when its
// leader fails. The zero value with Mu is ready.
type Witness struct {
	Mu   *sync.Mutex           // of the channel; held for all calls
	logs map[Lender]*answerLog // nil unless expire is scheduled

	olderFailures, newerFailures map[Delivery]Failure // apart from the logs, so that a FIN does not pay for them
}

// Lender is a store, or a node that relays.
type Lender struct {
	Origin message.Origin
	Node   uint16
}

// Remember keeps a consumer's answer, in case the journal's leader fails before it has stored that. now matters only
// for a requeue. inFlight is how many messages the channel can have in flight.
func (w *Witness) Remember(from Lender, d Delivery, outcome Outcome, delay time.Duration, now int64, inFlight int) {
	if w.logs == nil {
		w.logs = map[Lender]*answerLog{}
		w.expireLater()
	}
	log := w.logs[from]
	if log == nil {
		log = &answerLog{began: time.Now()}
		w.logs[from] = log
	}
	log.add(pastAnswer{d.ID, d.Published, now, delay, d.Attempt, outcome}, inFlight)
}

// failuresKept is how many failures a witness remembers at least, and half of how many at most.
const failuresKept = 4096

// RememberFailure keeps who failed a delivery whose answer it remembers.
func (w *Witness) RememberFailure(d Delivery, f Failure) {
	if w.newerFailures == nil || len(w.newerFailures) >= failuresKept {
		w.olderFailures, w.newerFailures = w.newerFailures, map[Delivery]Failure{}
	}
	w.newerFailures[d] = f
}

// Claims returns how consumers have answered the asked deliveries, for a new leader that may have missed that.
func (w *Witness) Claims(asked map[Delivery]bool, now int64) (all []Claim) {
	var postponed []Claim // one attempt can be postponed any number of times, and only the last counts
	for _, log := range w.logs {
		for _, answers := range [][]pastAnswer{log.older, log.newer} {
			for _, a := range answers {
				switch {
				case !asked[a.delivery()]:
				case a.outcome == Postponed:
					postponed = append(postponed, a.claim(now))
				default:
					claim := a.claim(now)
					claim.Failure = cmp.Or(w.newerFailures[claim.Delivery], w.olderFailures[claim.Delivery])
					all = append(all, claim)
				}
			}
		}
	}
	for _, last := range Weigh(postponed) {
		all = append(all, *last)
	}
	return all
}

// Forget drops all answers.
func (w *Witness) Forget() {
	clear(w.logs)
	w.olderFailures, w.newerFailures = nil, nil
}

// expireLater schedules expire. The witness is a part of its channel, so the timer holds it weakly,
// or a deleted channel would stay in memory with its topic and its consumers' connections.
func (w *Witness) expireLater() {
	self := weak.Make(w)
	time.AfterFunc(answerLife, func() {
		if w := self.Value(); w != nil {
			w.expire()
		}
	})
}

// expire drops the logs that have had no answer since its last call.
func (w *Witness) expire() {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	maps.DeleteFunc(w.logs, func(_ Lender, l *answerLog) bool { return !l.used })
	for _, log := range w.logs {
		log.used = false
	}
	if len(w.logs) > 0 {
		w.expireLater()
	} else {
		w.logs, w.olderFailures, w.newerFailures = nil, nil, nil
	}
}

const (
	answerLife    = 15 * time.Minute       // for a journal to get its next leader
	unwrittenTime = 250 * time.Millisecond // for an answer to get into its journal, many times the usual
	manyAnswers   = 16_384
)

// answerLog holds the latest answers for one lender. Once that has failed no more messages come from it, so nothing pushes them out.
type answerLog struct {
	older, newer []pastAnswer
	began        time.Time // of newer
	used         bool
}

type pastAnswer struct {
	id        message.ID
	published int64
	at        int64 // of a REQ, on the channel's clock
	delay     time.Duration
	attempt   uint16
	outcome   Outcome
}

// add appends a consumer's answer. To bound memory it drops the older half of the log once the journal should have
// stored those answers: when twice inFlight newer ones have followed, and they are very many or span unwrittenTime.
func (l *answerLog) add(a pastAnswer, inFlight int) {
	const checkEvery = 64 // reading the clock costs more than the rest
	if n := len(l.newer); n%checkEvery == 0 && n >= 2*inFlight && (n >= manyAnswers || time.Since(l.began) > unwrittenTime) {
		l.older, l.newer, l.began = l.newer, l.older[:0], time.Now()
	}
	l.newer, l.used = append(l.newer, a), true
}

func (a *pastAnswer) delivery() Delivery { return Delivery{a.id, a.published, a.attempt} }

// claim converts a remembered answer into the form that a new leader gets. A requeue says how long ago its delay began.
func (a *pastAnswer) claim(now int64) Claim {
	c := Claim{Delivery: a.delivery(), Outcome: a.outcome.WithoutVerdict()}
	if a.outcome.IsVerdict() {
		c.Verdict = a.outcome
	}
	if c.Outcome == Requeued {
		c.Delay, c.Ago = a.delay, time.Duration(now-a.at)
	}
	return c
}
