package queue

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// store is a Store of a queue, with the origin that marks its messages in memory.
type store struct {
	Store

	// journal is the same store if it is in a journal, and otherwise nil.
	journal *inJournal

	origin message.Origin

	// replicated is set if the journal had replicas when it was added, and so can get another
	// leader.
	replicated bool

	// recovering is set while the nodes are asked which of its messages their consumers still hold.
	// The store is not read meanwhile.
	recovering bool
}

// inJournal has what only a store in a journal needs, which keeps idle channels small.
type inJournal struct {
	JournalStore

	// mismatchSince is since when the channel and the journal have disagreed on how many of its
	// messages the channel holds, or the zero time. Only the invariant check uses it.
	mismatchSince time.Time
}

// AddStore makes the channel read from one more journal, which calls Deliver from now on. Its
// messages are tagged with a new origin number. Nothing changes if the channel has ended.
func (c *Channel) AddStore(s JournalStore) {
	q := &c.contents
	c.mu.Lock()
	defer c.unlockAndDispatch()
	if c.ended {
		return
	}
	// Origins are used in turn, so that a message which is still on its way from an earlier store is
	// not taken for one of this.
	for {
		q.lastOrigin = max(q.lastOrigin+1, message.FromJournal)
		if q.storeOf(q.lastOrigin).Store == nil {
			break
		}
	}
	added := store{Store: s, journal: &inJournal{JournalStore: s}, origin: q.lastOrigin, replicated: isReplicated(s)}
	q.stores = append(slices.Clip(q.stores), added)
	n := s.Count()
	// The store's backlog counts as handed over to this node, except for the part that already
	// counts as received.
	c.counts.handedOver -= n.Waiting + n.Deferred - int64(n.Received)
	if journal := added.journal; journal != nil {
		journal.SetOrdered(q.hasKeys())
	}
	// Consumers may still hold messages of the journal from before a failover or restart, so ask for
	// those. A local journal is checked only if the channel has a policy; while the node joins,
	// SetJoining does it later.
	if added.replicated || (c.policy != nil && c.pausedBy&joining == 0) {
		c.recovery.startRecovery(added)
	}
}

// RemoveStore makes the channel stop reading from a store, and returns to the store all unfinished
// messages that were read from it. If the journal's next leader can ask for them through
// Options.Claims, consumers keep those in flight.
func (c *Channel) RemoveStore(s Store) {
	q := &c.contents
	q.topicWide.departures.begin()
	defer q.topicWide.departures.end()
	s.Halt()
	c.mu.Lock()
	defer c.unlockAndDispatch()
	q.trace().Report(invariants.Recalled, "")
	before := q.count(everything)
	c.recovery.undoUncommitted(s)
	c.throttle.storeLost(s)
	if c.options.Claims != nil {
		c.recovery.disown(s)
	}
	q.unload(selection{states: anyState, from: onlyFrom(s)}, Returned)
	q.sendAnswers()
	if i := q.indexOf(s); i >= 0 {
		q.stored += s.Count().Received // so that the channel's message count does not fall
		q.stores = slices.Delete(slices.Clone(q.stores), i, i+1)
	}
	c.counts.handedOver += before - q.count(everything)
}

// Recall gives a halted store back the messages that the channel has read from it, except for those
// in flight.
func (c *Channel) Recall(s Store) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	c.contents.trace().Report(invariants.Recalled, "")
	c.contents.unload(selection{states: notInFlight, from: onlyFrom(s)}, Returned)
}

// Forget drops messages from the channel's memory that a replay is going to read from s again. s is halted.
func (c *Channel) Forget(s Store, ids map[message.ID]bool) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	for _, m := range c.contents.take(selection{states: anyState, from: onlyFrom(s), wants: func(m *message.Message) bool { return ids[m.ID] }}) {
		c.contents.order.Answered(m.ID, m.Origin, Finished)
	}
}

// Exclusively calls do while nobody moves the channel's messages or empties it.
func (c *Channel) Exclusively(do func() error) error {
	c.contents.moving.Lock()
	defer c.contents.moving.Unlock()
	return do()
}

// Stores returns the channel's stores, in the order in which they were added.
func (c *Channel) Stores() (all []Store) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.contents.stores {
		all = append(all, s.Store)
	}
	return all
}

// Deliver appends messages of one of the channel's stores to its memory. It modifies the batch.
func (c *Channel) Deliver(from Store, batch []message.Message) {
	c.mu.Lock()
	from.Arrived()
	q := &c.contents
	var notDue []message.Message
	switch i := q.indexOf(from); {
	case i < 0: // the store was removed meanwhile
	case q.order.InTurn(q.stores[i].origin):
		if q.stores[i].origin == message.FromDisk && !c.exiting {
			batch, notDue = q.splitUnloaded(batch)
			c.intake.expect(notDue)
		}
		c.intake.arrived(batch)
		c.load(batch, q.stores[i].origin)
	default: // the batch may predate a rewind of the journal, and would then break the order of its keys
		returnUnused(from, batch)
	}
	q.requeueAndUnlock(notDue)
}

// load appends a store's messages to memory, regardless of its limits. If all are retries, the other
// stores are read next, so that failing messages do not block them. c.mu is held.
func (c *Channel) load(batch []message.Message, origin message.Origin) {
	q := &c.contents
	for i := range batch {
		batch[i].Origin = origin
	}
	if slices.ContainsFunc(batch, func(m message.Message) bool { return m.Attempts == 0 }) {
		q.yielding = message.FromTopic // no store has this origin, so none yields
	} else if len(batch) > 0 { // an empty one only says that the store's depth has changed
		q.yielding = origin
	}
	if origin >= message.FromJournal {
		var withoutKey uint64
		batch, withoutKey = q.order.Enter(c.recovery.adoptExpected(batch))
		c.counts.withoutKey += withoutKey
	}
	if seeded.Sometimes(seeded.ReverseBatch, 1) {
		slices.Reverse(batch)
	}
	q.pushLoaded(batch)
}

// want asks the store whose turn it is for n messages, and the others for none. A journal is not
// read while it is recovering: finding out which of its messages consumers still hold after a
// failover or restart. q.mu is held.
func (q *contents) want(n int) {
	next := message.FromDisk
	if n > 0 && q.hasJournal() {
		next = q.nextStore()
	}
	for _, s := range q.stores {
		if s.origin == next && !s.recovering {
			s.Want(n)
		} else {
			s.Want(0)
		}
	}
}

// Ranks behind all that a Standing has.
const (
	youngerRank = math.MaxInt - 2 + iota
	yieldingRank
)

// nextStore returns the store of the lowest rank that has messages. In a channel without keys, it
// skips a journal that must not deliver yet, and puts a store last that has just delivered only
// retries, so that neither blocks the others. With keys no store may overtake another, and a failing
// message blocks only its own key.
func (q *contents) nextStore() message.Origin {
	next, lowest := message.FromDisk, math.MaxInt
	for _, s := range q.stores {
		if s.Available() == 0 || (!q.hasKeys() && s.recovering) {
			continue
		}
		rank := q.rankOf(s)
		if s.origin == q.yielding && !q.hasKeys() {
			rank = yieldingRank
		}
		if rank < lowest {
			next, lowest = s.origin, rank
		}
	}
	return next
}

// originsWithoutLease identifies the journals that may have another leader by now, and so must not
// deliver. q.mu is held.
func (q *contents) originsWithoutLease() (all []message.Origin) {
	for _, s := range q.stores {
		if s.InDoubt() {
			all = append(all, s.origin)
		}
	}
	return all
}

// copiesOf returns a test for the messages in memory that came from a store. q.mu is held.
func (q *contents) copiesOf(s Store) func(*message.Message) bool {
	i := q.indexOf(s)
	return func(m *message.Message) bool { return i >= 0 && m.Origin == q.stores[i].origin }
}

// The remaining functions need q.mu, except for byRank.

func (q *contents) indexOf(s Store) int {
	return slices.IndexFunc(q.stores, func(other store) bool { return other.Store == s })
}

// storeOf returns the store whose messages have an origin, or the zero value.
func (q *contents) storeOf(origin message.Origin) store {
	for _, s := range q.stores {
		if s.origin == origin {
			return s
		}
	}
	return store{}
}

// rankOf returns a store's priority now; the lowest is read first. A store that is Beside the topic
// has messages for this channel alone, such as dead letters sent back. It waits while an equally
// safe or safer store of the topic has older messages. Keyed channels are exempt, because their
// order must not depend on clocks.
func (q *contents) rankOf(s store) int {
	standing := s.Standing()
	if !standing.Beside || q.hasKeys() {
		return standing.Rank
	}
	published := s.OldestTime()
	for _, other := range q.stores {
		if o := other.Standing(); !o.Beside && o.Safety >= standing.Safety {
			if oldest := other.OldestTime(); oldest != 0 && oldest < published {
				return youngerRank
			}
		}
	}
	return standing.Rank
}

// available returns how many messages the stores could deliver. Some may turn out to be deferred.
func (q *contents) available() (n int64) {
	if !q.hasJournal() { // spares memory topics the interface calls
		return q.disk.Available()
	}
	for _, s := range q.stores {
		n += s.Available()
	}
	return n
}

// received counts the messages that ever entered the channel, directly or through a store. Requeues
// do not count.
func (q *contents) received() uint64 {
	n := q.stored
	for _, s := range q.stores {
		n += s.Count().Received
	}
	return n
}

// answerJournal queues an outcome, such as Finished, for the journal of m, if it has one. Unlocking
// sends them together.
func (q *contents) answerJournal(m *message.Message, outcome Outcome) {
	if !m.Durable() {
		return
	}
	if outcome == Requeued {
		q.dropKept(m)
	}
	q.answers = append(q.answers, Answer{ID: m.ID, Outcome: outcome, Due: m.Due, Attempts: m.Attempts, origin: m.Origin})
	q.order.Answered(m.ID, m.Origin, outcome)
}

// dropKept removes the latest answer if it is a Kept for m, which is now given back after all. A
// journal takes equal outcomes together, and alternating ones would make it rewrite a block of its
// retries for each message.
func (q *contents) dropKept(m *message.Message) {
	if n := len(q.answers); n > 0 {
		if last := &q.answers[n-1]; last.Outcome == Kept && last.ID == m.ID && last.origin == m.Origin {
			q.answers = q.answers[:n-1]
		}
	}
}

// answerJournals queues an outcome, such as Finished, for the journal of each durable message in a batch.
func (q *contents) answerJournals(batch []message.Message, outcome Outcome) {
	for i := range batch {
		q.answerJournal(&batch[i], outcome)
	}
}

// returnDurable leaves the durable messages of a batch to their journals, which deliver them again,
// and returns the others.
func (q *contents) returnDurable(batch []message.Message, outcome Outcome) (others []message.Message) {
	q.answerJournals(batch, outcome)
	return slices.DeleteFunc(batch, func(m message.Message) bool { return m.Durable() })
}

// maxKeptAnswers limits the memory that a queue keeps for its next answers. With less, large batches
// allocate each time; with more, one burst leaves a large buffer behind.
const maxKeptAnswers = 8192

// sendAnswers sends the queued answers. Answers for a store that has gone are dropped: another node
// delivers those messages.
func (q *contents) sendAnswers() {
	for rest := q.answers; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].origin == rest[0].origin {
			n++
		}
		if s := q.storeOf(rest[0].origin); s.Store != nil {
			s.Answer(rest[:n])
		}
		rest = rest[n:]
	}
	if q.answers = q.answers[:0]; cap(q.answers) > maxKeptAnswers {
		q.answers = nil
	}
}

// byRank returns the stores in the order in which they are read, for work that must not hold q.mu.
func (q *contents) byRank() []store {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.SortedStableFunc(slices.Values(q.stores), func(a, b store) int { return cmp.Compare(q.rankOf(a), q.rankOf(b)) })
}

// returnUnused gives a store messages back that have not entered the channel.
func returnUnused(s Store, batch []message.Message) {
	answers := make([]Answer, len(batch))
	for i, m := range batch {
		answers[i] = Answer{ID: m.ID, Outcome: Returned, Due: m.Due, Attempts: m.Attempts}
	}
	s.Answer(answers)
}
