package model

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Fields are the parts of a body that policies name, as key=/key, dedupe=/id, and replace=/job or unique=/job.
// A body may lack all, and need not be JSON.
type Fields struct {
	Name    string `json:"name"` // unique
	Key     string `json:"key,omitempty"`
	ID      string `json:"id,omitempty"`
	Job     string `json:"job,omitempty"`
	Padding string `json:"padding,omitempty"`
}

// bodyPrefix precedes the name in a body that has Fields.
const bodyPrefix = `{"name":"`

// Body returns the body that has these fields.
func (f Fields) Body() string {
	body, _ := json.Marshal(f) // strings cannot fail
	return string(body)
}

// FieldsOf returns the fields of a body.
func FieldsOf(body string) (f Fields) {
	if json.Unmarshal([]byte(body), &f) != nil {
		return Fields{Name: Name(body)}
	}
	return f
}

// terms are the settings of a policy on which order and de-duplication depend. Where and how safely messages are stored is not
// among them: a home is handed over.
type terms struct {
	// key is "/key", "topic", or empty without order.
	key string

	keyInFlight int

	// window is dedupe-window, or 0 without dedupe. maxIDs is dedupe-max-ids, or 0 for more than any run has.
	window time.Duration
	maxIDs int

	replaces, unique bool
}

// hasJobIDs reports whether jobs can be found and cancelled.
func (t terms) hasJobIDs() bool { return t.replaces || t.unique }

// homed reports whether one journal or node stores all publishes of the topic.
func (t terms) homed() bool { return t.key != "" || t.window > 0 || t.hasJobIDs() }

// era is a time in which the terms of a topic do not change. Promises hold between the messages of one era.
type era struct {
	terms

	// set is the change that has brought the terms, or nil if they hold from the start.
	set *change

	// begun is set once all members have had that change.
	begun bool

	// backlog holds the messages that surely waited on their own nodes when that change began.
	backlog []*message

	// lanes holds the messages of each key, in the order of their calls.
	lanes map[string][]*message
}

// era returns the current era of a topic, or nil if it never had a policy.
func (t *topic) era() *era {
	for _, e := range slices.Backward(t.eras) {
		if e.set == nil || !e.set.refused {
			return e
		}
	}
	return nil
}

// holdsOn reports whether the era has begun, and a node surely has its policy.
func (e *era) holdsOn(node int) bool {
	if e == nil || !e.begun {
		return false
	}
	return e.set == nil || e.set.isKnownTo(node)
}

// setTerms begins a new era, unless a node is told the terms that it has. With home=auto a user gives up a home that is down.
func (m *Model) setTerms(t *topic, node int, s Settings, set *change) {
	givesUp := s["home"] == "auto" && !m.faultFreeFor(Settle)
	if e, next := t.era(), effective(t.config[EveryNode], s).terms; !e.holdsOn(node) || e.terms != next || givesUp {
		t.eras = append(t.eras, &era{terms: next, set: set, begun: set == nil, backlog: m.backlogInPlace(t), lanes: map[string][]*message{}})
	}
}

// backlogInPlace returns the messages of a topic that surely wait where their publishes have put them.
func (m *Model) backlogInPlace(t *topic) (backlog []*message) {
	for _, msg := range t.messages {
		for channel := range msg.debts {
			if m.waitsInPlace(msg, channel) {
				backlog = append(backlog, msg)
				break
			}
		}
	}
	return backlog
}

// beginEra notices when the last member gets a policy. One that is down may lead the home when it returns, so it counts.
func (m *Model) beginEra(t *topic) {
	if e := t.era(); e != nil && !e.begun && !e.set.mayBeOverruled {
		e.begun = true
		for node := range m.up {
			e.begun = e.begun && e.set.isKnownTo(node)
		}
	}
}

// place is where a message stands among the others of its key.
type place struct {
	// era is nil if nothing is promised.
	era *era

	key string

	// number counts the messages that were published before it.
	number int

	// connection is the number of the first message of its batch, or of its pipeline.
	connection int

	// okBefore is the number of the first message that was published after its OK, or 0 without an OK.
	okBefore int
}

// assignPlace gives a new message its place. first is the number of the first message of its batch.
func (m *Model) assignPlace(msg *message, first int) {
	msg.number, msg.connection = len(m.messages), first
	if e := msg.topic.era(); e.holdsOn(msg.node) && e.homed() {
		if msg.era = e; e.key != "topic" {
			msg.key = msg.fields.Key
		}
		e.lanes[msg.key] = append(e.lanes[msg.key], msg)
	}
}

// Pipeline says that the publishes of these bodies, which have begun, follow each other on one connection.
func (m *Model) Pipeline(bodies []string) {
	for i, body := range bodies[1:] {
		m.messages[body].follows = m.messages[bodies[i]].batch
		m.messages[body].connection = m.messages[bodies[0]].connection
	}
}

// precedes reports whether a message has to come before another one of its key. One whose publish has failed may be stored late, behind
// those of other connections.
func (msg *message) precedes(other *message) bool {
	return (msg.okBefore > 0 && other.number >= msg.okBefore) || (msg.connection == other.connection && msg.number < other.number)
}

// delivery is what consumers have seen of a debt since the last replay. It stays true through faults.
type delivery struct {
	// delivered and finished are set once any attempt was.
	delivered, finished bool

	// late is set if an answer may have come after its timeout, and so have ended a later attempt.
	late bool

	// returned is set if a consumer has given this attempt back unrun.
	returned bool

	// attempt is the highest number so far. The fields below are about that attempt.
	attempt int

	// holder is the consumer that got it, and held is set until that answers.
	holder Consumer
	held   bool

	// recorded is set if its journal surely knows of it: no node has crashed within moments of it.
	recorded bool

	// sent is the earliest time at which the node may have sent it, and seen is when it arrived.
	sent, seen time.Duration

	// touched is when its consumer last sent a TOUCH in time.
	touched time.Duration

	// abandoned is when its consumer left, if the next attempt is the last.
	abandoned time.Duration

	// finisher is the consumer that has finished it, at the time ended.
	finisher Consumer
	ended    time.Duration

	// graceUntil is the end of the grace of a stop that began meanwhile.
	graceUntil time.Duration
}

// hasKeyIn reports whether the promises about keys hold for a message in a channel.
func (msg *message) hasKeyIn(channel string) bool {
	isOfKeyedEra := msg.era != nil && msg.era == msg.topic.era() && msg.era.key != ""
	return isOfKeyedEra && !ephemeral(channel) && !msg.mayHaveLeftTopic && !msg.mayBeLost
}

// checkKey checks a delivery against the others of its key, and records it.
func (m *Model) checkKey(c Consumer, msg *message, d *debt, attempts int) {
	if attempts < d.delivery.attempt { // it has been on its way for longer than the timeout
		return
	}
	before := d.delivery
	d.delivery = delivery{
		delivered: true, finished: before.finished, late: before.late, returned: before.returned && attempts == before.attempt,
		attempt: attempts, held: true, sent: msg.began, seen: m.now(), holder: c,
	}
	if m.faultFreeFor(Settle) {
		d.delivery.sent, d.delivery.recorded = max(msg.began, m.now()-transit), true
	}
	if !msg.hasKeyIn(c.Channel) {
		return
	}
	broken := func(promise, format string, args ...any) {
		m.Broken(promise, "%s/%s delivered %s on node %d, attempt %d, although "+format,
			append([]any{c.Topic, c.Channel, msg, c.Node, attempts}, args...)...)
	}
	if m.holds(msg, d, before) && !m.mayBeFreedByHandover(msg, before) {
		broken("key-in-flight", "a consumer has it and its timeout has not passed")
	}
	limit := m.keyInFlight(msg.topic.channel(c.Channel), msg)
	invariants.Sometimes("check: key-in-flight")
	if limit == 1 {
		invariants.Sometimes("check: the order of a key")
		m.shares.Ordered++
	}
	wasSurelyFinished := before.finished && !before.late && !m.crossedFIN(c, before, attempts)
	var others []*message // that are in flight
	for _, other := range msg.era.lanes[msg.key] {
		o := other.debts[c.Channel]
		if o == nil || other == msg || other.mayHaveLeftTopic {
			continue
		}
		if m.holds(other, o, o.delivery) {
			others = append(others, other)
		}
		switch {
		case limit > 1:
		case o.isOwed() && other.surelyStored() && !other.mayBeRemoved() && other.precedes(msg) && m.outOfOperatorsReach(other, o):
			broken("key-order", "%s has its key, came first and is not finished", other)
		case msg.topic.channel(c.Channel).replaying > 0: // the other one may have been delivered before the channel moved
		case o.delivery.delivered && (d.isOwed() || wasSurelyFinished) && msg.precedes(other):
			broken("key-order", "%s has its key, came later and was delivered; before that, %s", other, m.lastFinish(before))
		}
	}
	if len(others) >= limit && m.holds(msg, d, d.delivery) {
		broken("key-in-flight", "%v of its key are in flight, and %d may be", others, limit)
	}
}

// mayBeFreedByHandover reports whether a delivery meets a fault that docs/appendix/known-issues.md lists: the job
// had been returned unrun, and its next consumer has left just as the topic moved to another home.
func (m *Model) mayBeFreedByHandover(msg *message, t delivery) bool {
	left, moved := msg.topic.channel(t.holder.Channel).consumerLeft[t.holder.Node], msg.topic.lastHomeChange
	return t.returned && left >= t.seen && moved > 0 && (left-moved).Abs() < Settle
}

// lastFinish describes what crossedFIN goes by, which tells a lost FIN from a delivery that a stall has held up.
func (m *Model) lastFinish(t delivery) string {
	if t.ended == 0 {
		return fmt.Sprintf("attempt %d was not finished", t.attempt)
	}
	return fmt.Sprintf("attempt %d was finished on node %d, %v ago and at most %v after it was sent",
		t.attempt, t.finisher.Node, m.now()-t.ended, t.ended-t.sent)
}

// crossedFIN reports whether a delivery may have been on its way when the same consumer finished the one before. That happens if a fault has
// held the first up until its timeout. A FIN names only the message, so it then ends the second delivery and frees the key.
func (m *Model) crossedFIN(c Consumer, before delivery, attempts int) bool {
	mayHaveTimedOut := before.ended >= before.sent+m.timeout-transit
	return mayHaveTimedOut && c == before.finisher && attempts > before.attempt && m.now() < max(before.ended, m.lastLag)+transit
}

// Lagged says that the program of the consumers has just been held up, so deliveries wait unseen in their buffers.
func (m *Model) Lagged() { m.lastLag = m.now() }

// holds reports whether a delivery surely takes one of the places of its key now. Only an answer, the timeout or an operator frees it.
func (m *Model) holds(msg *message, d *debt, t delivery) bool {
	if d.heldBy.isHeld() {
		return true
	}
	if m.dueTimeError(msg) > 0 && !m.survivesFailover(msg, t) { // the end of its timeout may come from a disk
		return false
	}
	if t.held && m.mayRequeue(msg, t) {
		return false
	}
	isUnanswered := t.held && !t.late && d.isOwed()
	return isUnanswered && m.now() < m.heldSince(msg, t)+m.timeout && m.noOperatorSince(t.sent)
}

// answered records a FIN or a REQ.
func (m *Model) answered(msg *message, d *debt, finished bool) {
	t := &d.delivery
	t.late = t.late || !t.held || m.mayRequeue(msg, *t) || m.now() >= max(t.seen, m.heldSince(msg, *t))+m.timeout-transit
	t.held, t.finished = false, t.finished || finished
}
