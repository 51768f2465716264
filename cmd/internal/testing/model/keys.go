package model

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
)

// Fields are the parts of a body that policies name, as key=/key, dedupe=/id and replace=/job. A body may lack all, and need not be JSON.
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
	key         string // /key, or topic
	keyInFlight int
	window      time.Duration // 0 without dedupe
	maxIDs      int           // 0 is more than any run has
	replaces    bool
}

// homed reports whether one journal or node stores all publishes of the topic.
func (t terms) homed() bool { return t.key != "" || t.window > 0 || t.replaces }

// era is a time in which the terms of a topic do not change. Promises hold between the messages of one era.
type era struct {
	terms
	set   *change               // nil if the terms hold from the start
	begun bool                  // all members have had the policy
	lanes map[string][]*message // by key, in the order of the calls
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
		t.eras = append(t.eras, &era{terms: next, set: set, begun: set == nil, lanes: map[string][]*message{}})
	}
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
	era        *era // nil if nothing is promised
	key        string
	number     int // of the messages that were sent before it
	connection int // the number of the first message of its batch, or of its pipeline
	okBefore   int // the number of the first message that was sent after its OK; 0 without an OK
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
	delivered bool
	finished  bool
	recorded  bool          // no node has crashed within moments of the delivery
	late      bool          // an answer may have come after the timeout, and so ended a later delivery
	attempt   int           // the highest
	held      bool          // a consumer has that attempt, and has not answered
	sent      time.Duration // the node sent it at this time or later
	seen      time.Duration // when it arrived
	touched   time.Duration // when its consumer last sent a TOUCH in time; 0 if it has not
	abandoned time.Duration // when its consumer left, if the next attempt is the last
	holder    Consumer
	finisher  Consumer      // the one that has finished that attempt
	ended     time.Duration // when it did; 0 if nobody has

	graceUntil time.Duration // the end of the grace of a stop that began meanwhile; 0 if there was none
}

// checkKey checks a delivery against the others of its key, and records it.
func (m *Model) checkKey(c Consumer, msg *message, d *debt, attempts int) {
	if attempts < d.delivery.attempt { // it has been on its way for longer than the timeout
		return
	}
	before := d.delivery
	d.delivery = delivery{delivered: true, finished: before.finished, late: before.late, attempt: attempts, held: true, sent: msg.began, seen: m.now(), holder: c}
	if m.faultFreeFor(Settle) {
		d.delivery.sent, d.delivery.recorded = max(msg.began, m.now()-transit), true
	}
	e := msg.era
	if e == nil || e != msg.topic.era() || e.key == "" || ephemeral(c.Channel) || msg.mayHaveLeftTopic || msg.mayBeLost {
		return
	}
	broken := func(promise, format string, args ...any) {
		m.Broken(promise, "%s/%s delivered %s on node %d, attempt %d, although "+format,
			append([]any{c.Topic, c.Channel, msg, c.Node, attempts}, args...)...)
	}
	if m.holds(msg, d, before) {
		broken("key-in-flight", "a consumer has it and its timeout has not passed")
	}
	limit := m.keyInFlight(msg.topic.channel(c.Channel), msg)
	invariants.Sometimes("check: key-in-flight")
	if limit == 1 {
		invariants.Sometimes("check: the order of a key")
		m.shares.Ordered++
	}
	var others []*message // that are in flight
	for _, other := range e.lanes[msg.key] {
		o := other.debts[c.Channel]
		if o == nil || other == msg || other.mayHaveLeftTopic {
			continue
		}
		if m.holds(other, o, o.delivery) {
			others = append(others, other)
		}
		switch {
		case limit > 1:
		case o.must && other.surelyStored() && other.precedes(msg) && m.outOfOperatorsReach(other, o):
			broken("key-order", "%s has its key, came first and is not finished", other)
		case msg.topic.channel(c.Channel).replaying > 0: // the other one may have been delivered before the channel moved
		case o.delivery.delivered && (d.must || (before.finished && !before.late && !m.crossedFIN(c, before, attempts))) && msg.precedes(other):
			broken("key-order", "%s has its key, came later and was delivered; before that, %s", other, m.lastFinish(before))
		}
	}
	if len(others) >= limit && m.holds(msg, d, d.delivery) {
		broken("key-in-flight", "%v of its key are in flight, and %d may be", others, limit)
	}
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
	if m.dueTimeError(msg) > 0 && !m.survivesFailover(msg, t) { // the end of its timeout may come from a disk
		return false
	}
	if t.held && m.mayRequeue(msg, t) {
		return false
	}
	return t.held && !t.late && d.must && m.now() < m.heldSince(msg, t)+m.timeout && len(m.operatorCalls) == 0 && m.lastOperatorCall <= t.sent
}

// answered records a FIN or a REQ.
func (m *Model) answered(msg *message, d *debt, finished bool) {
	t := &d.delivery
	t.late = t.late || !t.held || m.mayRequeue(msg, *t) || m.now() >= max(t.seen, m.heldSince(msg, *t))+m.timeout-transit
	t.held, t.finished = false, t.finished || finished
}
