package keyed

import (
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

// This file fills the lanes from the journals, and the channel's memory from the lanes. A waiting
// message cannot go back to its journal, where it would lose its position. So most wait without
// their bodies, which are read again.

// LongDelay is the delay beyond which a durable message waits in its store. If it blocks a key, only
// its body does. If it is shorter, more retries cost a read; if it is longer, more of them take
// memory.
const LongDelay = time.Minute

// readRetry is the pause after a journal could not be read. A shorter one fills the log; a longer
// one holds up the keys.
const readRetry = time.Second

// hasEnoughReady reports whether more keys that can go on would be of no use. With weights, the next
// one may have to go first.
func (ls *lanes) hasEnoughReady(s State) bool {
	return (s.Ready >= readyKeys && ls.weights == nil) || s.ReadyBytes >= readyBytes
}

// needsReadyKeys reports whether the channel is delivering, and should read ahead to find more keys
// that are not blocked.
func (ls *lanes) needsReadyKeys() bool {
	s := ls.channel.State()
	return !s.Paused && !s.Exiting && s.Consumers > 0 && !ls.hasEnoughReady(s) && len(ls.bodiless) < readyKeys
}

// Wanted returns how many messages to read ahead of the consumers, to find keys that are not blocked.
func (ls *lanes) Wanted() int {
	if !ls.needsReadyKeys() || ls.full() {
		return 0
	}
	return readBatch
}

// Rewound notes that a journal delivers from its oldest message again, so that InTurn refuses a
// batch read before.
func (ls *lanes) Rewound(origin message.Origin) { ls.rewound[origin] = true }

// InTurn reports whether the channel may use a batch that has arrived from a journal. It refuses the
// first batch after a rewind, because that read may have begun at the old position, and would
// overtake older messages.
func (ls *lanes) InTurn(origin message.Origin) bool {
	ls.checkEvicted() // may rewind the journals
	defer delete(ls.rewound, origin)
	return !ls.rewound[origin]
}

// Enter sorts a journal's batch by key, and returns the messages that need not wait behind others.
// It also counts those whose bodies lack the key.
func (ls *lanes) Enter(batch []message.Message) (_ []message.Message, withoutKey uint64) {
	c, wall := ls.channel, ls.clock.Now()
	ready := batch[:0]
	var delayed, evicted []message.Message
	var evictedKeys []uint64
	for _, m := range batch {
		if m.Due <= wall {
			m.Due = 0
		}
		key := ls.keyOf(m.Body)
		if key == (bodyKey{}) {
			withoutKey++
		}
		switch {
		case c.FilterOut(m): // filter now, or an unwanted deferred message would block its key until it is due
		case m.Due != 0 && !ls.keepsPermitUntilDue(m, wall):
			delayed = append(delayed, m)
		case ls.evicted.has(key.hash): // the key was evicted to the journal, and m must queue up there
			evicted, evictedKeys = append(evicted, m), append(evictedKeys, key.hash)
		case ls.admit(key, &m):
			ready = append(ready, m)
		}
	}
	if len(evicted) > 0 {
		ls.evicted.join(evicted, evictedKeys)
	}
	for _, m := range c.Defer(delayed) { // Defer returns those that have become due meanwhile
		ls.join(m)
	}
	return ready, withoutKey
}

// join passes a message to the channel if its key allows another delivery, and otherwise queues it
// behind that key. It does not check for earlier messages of the key that were evicted to a journal.
func (ls *lanes) join(m message.Message) {
	if ls.admit(ls.keyOf(m.Body), &m) {
		ls.channel.Push([]message.Message{m})
	}
}

// keepsPermitUntilDue reports whether a deferred message counts against its key's limit of messages
// in flight. It does if keys are strictly ordered, or if its due time may really be the timeout of a
// delivery that a consumer still has.
func (ls *lanes) keepsPermitUntilDue(m message.Message, wall int64) bool {
	return ls.strict() || ls.channel.MayBeInFlight(m, wall)
}

// Delay returns what the channel keeps in memory of a deferred message. During a long delay a
// message that blocks its key stays without its body, and any other waits in its journal alone.
func (ls *lanes) Delay(m message.Message, wall int64, unload bool) (_ message.Message, kept bool) {
	long := unload || m.Due-wall > int64(LongDelay)
	switch blocksKey := !ls.lacksPermit(&m) && ls.keepsPermitUntilDue(m, wall); {
	case !m.Durable():
	case !blocksKey && long:
		ls.channel.Answer(m, delivery.Requeued) // back to the journal
		return m, false
	case !blocksKey:
		ls.applyAnswer(&m, delivery.Requeued) // lets the next message of the key go ahead
	case long:
		m.DropBody()
	}
	return m, true
}

// Due reports whether a message whose delay has ended can be delivered at once. It cannot if Delay
// has dropped its body to save memory, or has let other messages of its key go ahead. It then goes
// back to its key's queue.
func (ls *lanes) Due(m message.Message) bool {
	switch {
	case m.LacksBody():
		if hadTurn := ls.parkFirst(m); !hadTurn {
			ls.channel.Answer(m, delivery.Returned) // the journal delivers it again, with its body
		}
	case ls.lacksPermit(&m):
		ls.join(m)
	default:
		return true
	}
	return false
}

// Deliver reports whether a consumer may get a message now, and counts that as a turn of its key. If
// key-rate or key-in-flight forbids it, the message goes back to the front of its lane.
func (ls *lanes) Deliver(m *message.Message) bool {
	if ls.pacer == nil && ls.weights == nil && ls.strict() {
		return true
	}
	l := ls.permitted[idOf(m)]
	if l == nil { // it is not durable, or belongs to another node
		return true
	}
	if ls.isOverdrawn(l) || (ls.pacer != nil && !ls.spendRate(l, m.ID)) {
		ls.parkFirst(*m)
		return false
	}
	if ls.weights != nil {
		ls.weights.delivered(l, m.ID)
	}
	return true
}

// isOverdrawn reports whether a key holds more permits than it may, as after its limit was lowered or after a restart.
// Its retries must then give theirs up. Those of a strict lane do not, because they would be parked out of order.
func (ls *lanes) isOverdrawn(l *lane) bool { return l.taken > ls.permits && !ls.strict() }

// Answered lets the next message of a key proceed when a delivery has ended. If the message goes
// back to its journal undelivered, evicted keys must be read again from there.
func (ls *lanes) Answered(id message.ID, origin message.Origin, outcome delivery.Outcome) {
	ls.applyAnswer(&message.Message{ID: id, Origin: origin}, outcome)
	if ls.evicted != nil && outcome == delivery.Returned { // it would be read again behind later messages of its key
		ls.evicted.outdated = true
	}
}

// Advance passes the messages whose turn has come to the channel, and starts to read the bodies of
// the next ones. It also evicts keys that wait for a deferred message to the journals, and wakes
// those that are due.
func (ls *lanes) Advance() {
	c := ls.channel
	if c.State().Exiting {
		return
	}
	if ls.pacer != nil {
		ls.wakePaced()
	}
	c.Push(ls.advance(ls.ready[:0]))
	clear(ls.ready[:])
	if ls.pacer != nil {
		ls.pacer.setTimer(c)
	}
	if len(ls.bodiless) > 0 && !ls.loading && !ls.hasEnoughReady(c.State()) && c.Room() > 0 {
		ls.loading = true
		go ls.loadBodies()
	}
	ls.checkEvicted()
	ls.evictDelayed()
	if ls.evicted != nil {
		ls.evicted.advance()
	}
}

// These limit one read of bodies. Smaller reads need more disk accesses; larger ones make the first
// key wait longer.
const (
	loadMessages = 4096
	loadBytes    = 4 << 20
)

// loadBodies reads back the bodies that waiting messages have dropped to save memory, for the keys
// whose turn has come.
func (ls *lanes) loadBodies() {
	c := ls.channel
	c.Lock()
	room := ls.reserve(&ls.loadingBytes)
	if room == 0 { // other channels have taken it since Advance
		ls.loading = false
		c.Unlock()
		return
	}
	waiting, wanted := ls.nextBodiless(room)
	c.Unlock()

	loaded, err := c.WithBodies(wanted)
	if err != nil {
		ls.log.Error("failed to read messages that wait for their keys, retrying", "err", err)
		time.AfterFunc(readRetry, ls.loadBodies)
		return
	}
	bodies := make(map[copyID]string, len(loaded))
	for _, m := range loaded {
		bodies[idOf(&m)] = m.Body
	}
	asked := make(map[copyID]bool, len(wanted))
	for i := range wanted {
		asked[idOf(&wanted[i])] = true
	}

	c.Lock()
	defer c.Unlock()
	ls.loading, ls.loadingBytes, ls.bodiless = false, 0, ls.bodiless[len(waiting):]
	for _, l := range waiting {
		for i := range l.parked[:min(l.keptBodies(), len(l.parked))] {
			if body, found := bodies[idOf(&l.parked[i])]; found && l.parked[i].LacksBody() {
				ls.setBody(&l.parked[i], body)
			}
		}
		for len(l.parked) > 0 && l.parked[0].LacksBody() && asked[idOf(&l.parked[0])] { // it is damaged, which the journal has reported
			c.Answer(ls.unpark(l), delivery.Finished)
		}
		l.isBodiless = false
		ls.markChanged(l)
	}
}

// reserve returns the bytes after which a read of bodies must end, and records them in counted,
// which is a part of Bytes.
func (ls *lanes) reserve(counted *int) int {
	*counted = min(ls.channel.Room(), loadBytes)
	ls.channel.Charge()
	return *counted
}

// nextBodiless plans one read of the bodies that waiting messages have left in the journal to save
// memory. It returns the first keys that need a body, and the messages to read. The fewer keys wait,
// the further it reads ahead for each.
func (ls *lanes) nextBodiless(maxBytes int) (waiting []*lane, wanted []message.Message) {
	perLane, size := max(loadMessages/len(ls.bodiless), 1), 0
	for _, l := range ls.bodiless {
		if len(wanted) >= loadMessages || size >= maxBytes {
			break
		}
		waiting = append(waiting, l)
		for i, m := range l.parked[:min(perLane, l.keptBodies(), len(l.parked))] {
			// Bodies that were never dropped may already take keptBodyBytes, so reading ahead has a
			// higher limit.
			mayReadAhead := size < maxBytes && ls.bodyBytes+size < 2*keptBodyBytes
			if m.LacksBody() && (i == 0 || mayReadAhead) {
				wanted, size = append(wanted, m), size+m.BodySize()
			}
		}
	}
	ls.loadingBytes = size
	return waiting, wanted
}
