package keyed

import (
	"cmp"
	"hash/maphash"
	"log/slog"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

// lanes hold back the durable messages of a channel whose policy names a key. Each key has a lane: a
// few permits, and a line of parked messages that wait for one. A message keeps its permit until it
// leaves the channel, also while it is deferred or comes back. So requeues, timeouts, dead letters
// and relays keep the order without knowing about keys. Where a lane has several permits there is no
// order, and a delayed message gives its permit up.
//
// A lane has at most one new message in the channel's memory, which is why keys take turns. The
// channel's lock guards everything.
type lanes struct {
	channel Channel
	clock   *message.Clock
	log     *slog.Logger

	// key finds the key in a body.
	key field.Field

	// permits is how many messages of one key may be in flight. With 1, each key keeps its order.
	permits int

	// filter is the filter that the parked messages have passed. If the policy gets another, they
	// are read again.
	filter policy.Filter

	seed    maphash.Seed
	pacer   *pacer   // nil without key-rate
	weights *weights // nil without key-weight

	// byKey finds a lane by the hash of its key. A collision only makes two keys wait for each
	// other.
	byKey map[uint64]*lane

	// permitted holds the messages that have a permit, each with its lane.
	permitted map[copyID]*lane

	// parked counts the messages that wait in all lanes, and bodyBytes the bodies that they have
	// kept.
	parked    int
	bodyBytes int

	// byID finds parked messages for the calls that name them. It is nil until there is such a call.
	byID *spotsByID

	// loadingBytes and fetchingBytes reserve memory for the running reads of loadBodies and of
	// evicted.fetch.
	loadingBytes  int
	fetchingBytes int

	// notDue counts the parked messages that are deferred.
	notDue dueTimes

	// changed lists the lanes that the next advance must look at, because they may be able to go on.
	changed []*lane

	// bodiless lists the lanes that wait for loadBodies.
	bodiless []*lane

	// loading is set while loadBodies runs or waits for its retry, so that there is only one.
	loading bool

	// ready is a buffer that spares Advance an allocation.
	ready [16]message.Message

	// evicted holds the keys whose messages wait in the journals alone, or is nil.
	evicted *evicted

	// cannotEvict counts the deferred messages that the last eviction had to leave, so that they do
	// not cause another.
	cannotEvict int

	// rewound marks the journals whose next batch is refused, because it may have been read before a
	// rewind.
	rewound map[message.Origin]bool
}

// copyID names a durable message in a channel.
type copyID struct {
	id     message.ID
	origin message.Origin
}

func idOf(m *message.Message) copyID { return copyID{m.ID, m.Origin} }

// lane is the queue of one key. It exists while a message of the key is parked or holds a permit.
type lane struct {
	hash uint64

	// name is the beginning of the key, for statistics.
	name string

	// parked holds the messages that wait for a permit, in order. Most lack their bodies. One that
	// is removed from the middle leaves a gap, so that the others need not move. The first element is
	// never a gap, and at most half of them are.
	parked []message.Message

	// gaps counts the elements of parked that are no messages.
	gaps int

	// first is the position of parked[0]. Positions stay as they are while the front of the line moves.
	first int

	// array is the whole array behind parked if pushFront has made room at its front, and otherwise
	// nil.
	array []message.Message

	// taken counts the permits that messages of this key hold.
	taken int

	// undelivered is the message that has a permit and that no consumer has taken yet, or 0. The
	// lane grants no other permit meanwhile, so that keys take turns.
	undelivered message.ID

	pacing
	weighting

	// isChanged and isBodiless are set while the lane is in lanes.changed and lanes.bodiless.
	isChanged, isBodiless bool
}

// A channel reads ahead of its consumers to find keys that can go on. It stops when enough are
// ready, or at a limit; newer keys wait then.
const (
	// readBatch is how many messages are read at once. Fewer need more reads; more hold the lock
	// longer.
	readBatch = 256

	// readyKeys and readyBytes say when enough messages are ready. With less, consumers wait for the
	// disk; more only takes memory.
	readyKeys  = 1000
	readyBytes = 16 << 20

	// MaxKeys and MaxParked bound the memory of the lanes. With less, blocked keys hold up newer
	// ones sooner.
	MaxKeys   = 100_000
	MaxParked = 1_000_000
)

// Only the first messages of a lane keep their bodies. The others are read again when their turn is near.
const (
	// keptBodies is that number for one lane, and keptIfWeighted for a key with a weight. With
	// fewer, a busy key waits for the disk more often; with more, a few keys use up keptBodyBytes.
	keptBodies     = 64
	keptIfWeighted = 1024

	// keptBodyBytes bounds those bodies in all lanes together.
	keptBodyBytes = 16 << 20

	// maxKeyName is how many bytes of a key are kept for statistics.
	maxKeyName = 64
)

// keptBodies returns how many messages of the lane keep their bodies. A key with a weight uses them
// up faster.
func (l *lane) keptBodies() int {
	if l.share != nil {
		return keptIfWeighted
	}
	return keptBodies
}

// New returns the Order for a policy that names a key. If the order that it replaces had the same
// key, key-rate goes on from there.
func New(c Channel, p *policy.Limits, replaced Order, clock *message.Clock, log *slog.Logger) Order {
	ls := &lanes{
		channel: c, clock: clock, log: log, key: p.Key, permits: p.Places(), filter: p.Filter, seed: maphash.MakeSeed(),
		byKey: map[uint64]*lane{}, permitted: map[copyID]*lane{}, rewound: map[message.Origin]bool{},
	}
	if old, ok := replaced.(*lanes); ok && old.key == p.Key {
		ls.seed, ls.pacer = old.seed, old.pacer
	}
	ls.Follow(p)
	return ls
}

// Permits returns how many messages of one key may be in flight.
func (ls *lanes) Permits() int { return ls.permits }

// Parked counts the messages in memory that wait behind others of their key.
func (ls *lanes) Parked() int64 { return int64(ls.parked) }

// Bytes returns the memory of the keys, and of the bodies that are parked or being read back.
func (ls *lanes) Bytes() int64 {
	const laneCost = 200 // with its entries in both maps
	return int64(ls.bodyBytes + ls.loadingBytes + ls.fetchingBytes + len(ls.byKey)*laneCost + ls.pacer.bytes() + ls.byID.bytes())
}

// NotDue counts the deferred messages that wait behind their keys.
func (ls *lanes) NotDue() int64 { return ls.notDue.count(ls.clock) }

// full reports whether so many keys or messages are in memory that the channel must stop reading ahead.
func (ls *lanes) full() bool { return ls.parked >= MaxParked || len(ls.byKey) >= MaxKeys }

// strict reports whether each key has one message in flight at most, and so keeps its order.
func (ls *lanes) strict() bool { return ls.permits == 1 }

// Follow applies a new policy's limits and weights. It returns false if the per-key queues must be
// rebuilt, as for another key or filter.
func (ls *lanes) Follow(p *policy.Limits) bool {
	if p == nil || ls.key != p.Key || ls.strict() != (p.Places() == 1) || ls.filter != p.Filter {
		ls.evicted = nil // so that a read of evicted messages that is under way discards its result
		return false
	}
	ls.setRate(p.KeyRate)
	ls.setWeights(p.KeyWeights)
	if ls.permits != p.Places() {
		ls.permits = p.Places()
		for _, l := range ls.byKey {
			ls.markChanged(l)
		}
	}
	return true
}

// bodyKey is the key of a body. All bodies without one have the zero value, and so share a lane.
type bodyKey struct {
	value string
	hash  uint64
}

func (ls *lanes) keyOf(body string) bodyKey {
	value, presence := ls.key.Value(body)
	if presence == field.Missing {
		return bodyKey{}
	}
	return bodyKey{value, maphash.String(ls.seed, value)}
}

// name returns the beginning of the key, as it is shown.
func (k bodyKey) name() string {
	return strings.Clone(k.value[:min(len(k.value), maxKeyName)])
}

// laneOf returns the lane of a key, and creates it if there is none.
func (ls *lanes) laneOf(key bodyKey) *lane {
	l := ls.byKey[key.hash]
	if l == nil {
		l = &lane{hash: key.hash, name: key.name()}
		ls.byKey[key.hash] = l
	}
	return l
}

// admit reports whether the caller must push a message to the channel, and then counts it against
// its key's limit. Otherwise it queues the message behind the others of that key or, for an extra
// turn, pushes it itself.
func (ls *lanes) admit(key bodyKey, m *message.Message) bool {
	l := ls.laneOf(key)
	if len(l.parked) > 0 || !ls.hasFreePermit(l) {
		ls.park(l, *m)
		return false
	}
	ls.grantPermit(l, m)
	return !ls.pushAhead(l, m)
}

// lacksPermit reports whether a message has yet to get its turn within its key. Only durable
// messages are ordered.
func (ls *lanes) lacksPermit(m *message.Message) bool {
	return m.Durable() && ls.permitted[idOf(m)] == nil
}

// hasFreePermit reports whether a key is below its limit of deliveries, a consumer has taken its
// last message, and its rate allows the next.
func (ls *lanes) hasFreePermit(l *lane) bool {
	return l.taken < ls.permits && l.undelivered == 0 && !ls.awaitsRate(l)
}

// grantPermit gives a message one of its key's permits, which limit concurrent deliveries. Unless
// the message is deferred, the key gets no further one until a consumer has taken it, so that keys
// take turns.
func (ls *lanes) grantPermit(l *lane, m *message.Message) {
	if ls.permitted[idOf(m)] != nil { // a journal has the same id twice, and one answer ends both
		return
	}
	ls.permitted[idOf(m)] = l
	if l.taken++; m.Due == 0 {
		l.undelivered = m.ID
	}
}

// EnterInFlight counts a message that a consumer has already against its key's limit, as after a
// failover. The key does not wait for it to be delivered.
func (ls *lanes) EnterInFlight(m message.Message) {
	l := ls.laneOf(ls.keyOf(m.Body))
	before := l.undelivered
	ls.grantPermit(l, &m)
	l.undelivered = before
}

// park makes a message wait at the end of its lane. Only the first messages of a lane keep their
// bodies in memory.
func (ls *lanes) park(l *lane, m message.Message) {
	body := m.Body
	m.DropBody()
	if len(l.parked) < invariants.Batch(l.keptBodies()) && ls.bodyBytes+len(body) <= keptBodyBytes && !ls.channel.State().MemoryShort {
		m.SetBody(strings.Clone(body)) // the original would keep its whole read buffer alive
	}
	if len(l.parked) == cap(l.parked) { // append makes a new array
		l.array = nil
	}
	l.parked = append(l.parked, m)
	ls.count(l.spot(len(l.parked) - 1))
}

// setBody gives m a body that shares its memory with no other.
func (ls *lanes) setBody(m *message.Message, body string) {
	m.SetBody(body)
	ls.bodyBytes += len(body)
}

// parkFirst puts a message back at the head of its key's queue, where it waits for its body, for a
// permit or for key-rate. It returns false, and does nothing, unless it was that message's turn.
func (ls *lanes) parkFirst(m message.Message) bool {
	l := ls.permitted[idOf(&m)]
	if l != nil {
		ls.applyAnswer(&m, delivery.Returned)
		l.pushFront(m)
		ls.count(l.spot(0))
	}
	return l != nil
}

// pushFront makes m the first parked message. Under key-rate each retry comes here, so it must not
// move a long line each time.
func (l *lane) pushFront(m message.Message) {
	n, room := len(l.parked), cap(l.array)-cap(l.parked)
	if room <= 0 {
		room = n/8 + 1
		l.array = make([]message.Message, room+n, room+n+room)
		copy(l.array[room:], l.parked)
	}
	l.parked = l.array[room-1 : room+n]
	l.parked[0] = m
	l.first--
}

// unpark removes and returns the first parked message of a lane, which must have one.
func (ls *lanes) unpark(l *lane) message.Message {
	m := ls.cut(l.spot(0))
	ls.closeGaps(l)
	return m
}

// markChanged makes the next advance check whether a key can deliver another message.
func (ls *lanes) markChanged(l *lane) {
	if !l.isChanged {
		l.isChanged = true
		ls.changed = append(ls.changed, l)
	}
}

// markBodiless has loadBodies read the next bodies of a lane.
func (ls *lanes) markBodiless(l *lane) {
	if !l.isBodiless {
		l.isBodiless = true
		ls.bodiless = append(ls.bodiless, l)
	}
}

// applyAnswer frees a message's permit, its slot among the deliveries of its key, so that the next
// message can follow. With Kept the message is still in flight or deferred, and keeps the permit.
func (ls *lanes) applyAnswer(m *message.Message, outcome delivery.Outcome) {
	l := ls.permitted[idOf(m)]
	if l == nil {
		return
	}
	if l.undelivered == m.ID { // the key has waited for a consumer to take this message
		l.undelivered = 0
	}
	if outcome != delivery.Kept {
		delete(ls.permitted, idOf(m))
		l.taken--
	}
	ls.markChanged(l)
}

// advance appends to ready the messages whose turn has come in their key's queue (lane), and forgets
// empty lanes. A lane whose next message has left its body in the journal waits for loadBodies.
func (ls *lanes) advance(ready []message.Message) []message.Message {
	for _, l := range ls.changed {
		l.isChanged = false
		for len(l.parked) > 0 && ls.hasFreePermit(l) {
			if l.parked[0].LacksBody() {
				ls.markBodiless(l)
				break
			}
			m := ls.unpark(l)
			ls.grantPermit(l, &m)
			if !ls.pushAhead(l, &m) {
				ready = append(ready, m)
			}
			// A key with a weight asks early, or other keys would get its turns during the read.
			if l.share != nil && len(l.parked) > 0 && l.parked[min(keptIfWeighted/2, len(l.parked)-1)].LacksBody() {
				ls.markBodiless(l)
			}
		}
		if l.taken == 0 && len(l.parked) == 0 && ls.byKey[l.hash] == l {
			delete(ls.byKey, l.hash)
			if ls.evicted.has(l.hash) { // the key has more messages set aside
				ls.evicted.awake = append(ls.evicted.awake, l.hash)
			}
		}
	}
	clear(ls.changed)
	ls.changed = ls.changed[:0]
	return ready
}

// Oldest returns the earliest publish time among the messages that are due but wait behind their
// keys, or 0.
func (ls *lanes) Oldest() (published int64) {
	if ls.parked == 0 {
		return 0
	}
	wall := ls.clock.Now()
	for _, l := range ls.byKey {
		if i := slices.IndexFunc(l.parked, func(m message.Message) bool { return m.Due <= wall && !isGap(&m) }); i >= 0 {
			published = message.Earlier(published, l.parked[i].Timestamp)
		}
	}
	return published
}

// longest returns up to n lanes in which the most messages wait, the longest first.
func (ls *lanes) longest(n int) (some []*lane) {
	for _, l := range ls.byKey {
		if ls.behind(l) > 0 {
			at, _ := slices.BinarySearchFunc(some, l, func(a, b *lane) int {
				return cmp.Or(cmp.Compare(ls.behind(b), ls.behind(a)), cmp.Compare(a.name, b.name))
			})
			some = slices.Insert(some, at, l)
			some = some[:min(n, len(some))]
		}
	}
	return some
}
