package queue

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// store is a Store of a queue, with the origin that marks its messages in memory.
type store struct {
	Store
	origin     message.Origin
	inheriting bool       // it must not deliver yet
	disagrees  *time.Time // since when, for checkCopies; nil for the disk queue
}

// AddStore gives the channel another store, which calls Deliver from now on. It changes nothing if the channel has ended.
func (c *Channel) AddStore(s Store) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	if c.ended {
		return
	}
	// Origins are used in turn, so that a message which is still on its way from an earlier store is not taken for one of this.
	for {
		c.lastOrigin = max(c.lastOrigin+1, message.FromJournal)
		if c.storeOf(c.lastOrigin) == nil {
			break
		}
	}
	c.stores = append(slices.Clip(c.stores), store{Store: s, origin: c.lastOrigin, disagrees: new(time.Time)})
	c.setOrdered(s)
	if isReplicated(s) || c.hasHome() && c.held&joining == 0 {
		c.inherit(c.stores[len(c.stores)-1])
	}
}

// RemoveStore takes a store away, and returns to it all copies that the channel has. Answers to those in flight will be refused,
// unless the store is replicated, or a home.
func (c *Channel) RemoveStore(s Store) {
	s.Halt()
	c.mu.Lock()
	defer c.unlockAndDispatch()
	c.deeds().Report(invariants.Recalled, "")
	if (isReplicated(s) || c.hasHome()) && c.options.Claims != nil {
		c.disown(s)
	}
	c.tellAll(c.takeEverywhere(c.copiesOf(s)), Returned)
	c.sendAnswers()
	if i := c.indexOf(s); i >= 0 {
		c.stored += s.Count().Received
		c.stores = slices.Delete(slices.Clone(c.stores), i, i+1)
	}
}

// Recall returns to a halted store the copies that are not in flight.
func (c *Channel) Recall(s Store) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	c.deeds().Report(invariants.Recalled, "")
	c.tellAll(c.takeWaiting(c.copiesOf(s)), Returned)
}

// Forget drops copies that a halted store is going to deliver again.
func (c *Channel) Forget(s Store, ids map[message.ID]bool) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	isCopy := c.copiesOf(s)
	for _, m := range c.takeEverywhere(func(m *message.Message) bool { return isCopy(m) && ids[m.ID] }) {
		if c.lanes != nil {
			c.lanes.note(&m, Finished)
		}
	}
}

// Exclusively calls do while no messages of the channel are moved elsewhere or all dropped.
func (c *Channel) Exclusively(do func() error) error {
	c.moving.Lock()
	defer c.moving.Unlock()
	return do()
}

// Stores returns the channel's stores, in the order in which they were added.
func (c *Channel) Stores() (all []Store) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.stores {
		all = append(all, s.Store)
	}
	return all
}

// Deliver appends messages of one of the channel's stores to its memory. It modifies the batch.
func (c *Channel) Deliver(from Store, batch []message.Message) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	from.Arrived()
	if i := c.indexOf(from); i >= 0 {
		c.load(c.inTurn(c.stores[i], batch), c.stores[i].origin)
	}
}

// load appends messages to memory, whatever its limits are. c.mu is held.
func (c *Channel) load(batch []message.Message, origin message.Origin) {
	for i := range batch {
		batch[i].Origin = origin
	}
	if c.yielding = origin; slices.ContainsFunc(batch, func(m message.Message) bool { return m.Attempts == 0 }) {
		c.yielding = message.FromTopic
	}
	if origin >= message.FromJournal {
		batch = c.adoptExpected(batch)
	}
	if c.lanes != nil && origin >= message.FromJournal {
		batch = c.enterLanes(batch)
	}
	if seeded.Sometimes(seeded.ReverseBatch, 1) {
		slices.Reverse(batch)
	}
	c.pushLoaded(batch)
}

// pushLoaded appends messages to memory, or defers them. c.mu is held.
func (c *Channel) pushLoaded(batch []message.Message) {
	if slices.ContainsFunc(batch, func(m message.Message) bool { return m.Due != 0 }) {
		batch = c.takeDeferred(batch)
	}
	c.memory.push(batch, nil)
}

// want asks the store whose turn it is for n messages, and the others for none. c.mu is held.
func (c *Channel) want(n int) {
	next := message.FromDisk
	if n > 0 && len(c.stores) > 1 {
		next = c.nextStore()
	}
	for _, s := range c.stores {
		if s.origin == next && !s.inheriting {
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

// nextStore returns the store of the lowest rank that has messages. One that has just delivered only messages that came back lets the
// others go first, so that a message which keeps failing does not block them.
func (c *Channel) nextStore() message.Origin {
	next, lowest := message.FromDisk, math.MaxInt
	for _, s := range c.stores {
		if s.Available() == 0 || c.lanes == nil && s.inheriting { // with keys the others must not overtake it
			continue
		}
		rank := c.rankOf(s)
		if s.origin == c.yielding && c.lanes == nil { // lanes keep it from blocking others
			rank = yieldingRank
		}
		if rank < lowest {
			next, lowest = s.origin, rank
		}
	}
	return next
}

// inDoubt returns the origins of the messages that another node may be delivering by now. c.mu is held.
func (c *Channel) inDoubt() (all []message.Origin) {
	for _, s := range c.stores {
		if s.InDoubt() {
			all = append(all, s.origin)
		}
	}
	return all
}

// copiesOf returns a test for the messages in memory that came from a store. c.mu is held.
func (c *Channel) copiesOf(s Store) func(*message.Message) bool {
	i := c.indexOf(s)
	return func(m *message.Message) bool { return i >= 0 && m.Origin == c.stores[i].origin }
}

// takeWaiting removes the wanted messages that wait in memory or behind their keys, or are deferred, and returns them. c.mu is held.
func (c *Channel) takeWaiting(wants func(*message.Message) bool) []message.Message {
	return slices.Concat(c.memory.extract(wants), c.onWallClock(c.deferred.extract(wants)), c.lanes.extract(wants))
}

// takeEverywhere is like takeWaiting, and also takes messages away from the consumers that have them.
func (c *Channel) takeEverywhere(wants func(*message.Message) bool) []message.Message {
	taken := c.takeWaiting(wants)
	for n := range c.inFlight.slots {
		if f := &c.inFlight.slots[n]; f.consumer != nil && wants(&f.message) {
			taken = append(taken, f.message)
			delete(c.diedAfter, f.id)
			c.inFlight.remove(uint32(n))
		}
	}
	for _, s := range c.consumers {
		s.roomChanged()
	}
	return taken
}

// The remaining functions need q.mu, except for byRank.

func (q *waitingQueue) indexOf(s Store) int {
	return slices.IndexFunc(q.stores, func(other store) bool { return other.Store == s })
}

func (q *waitingQueue) storeOf(origin message.Origin) Store {
	for _, s := range q.stores {
		if s.origin == origin {
			return s.Store
		}
	}
	return nil
}

// rankOf returns the rank of a store at this moment. So a letter that is sent back goes to the end of a durable channel, as it does in
// memory, and a backlog that is made safer stays at the front. With keys the order must not depend on clocks.
func (q *waitingQueue) rankOf(s store) int {
	standing := s.Standing()
	if !standing.Beside || q.lanes != nil {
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
func (q *waitingQueue) available() (n int64) {
	if len(q.stores) <= 1 { // the way of a message in memory stays free of indirect calls
		return q.disk.Available()
	}
	for _, s := range q.stores {
		n += s.Available()
	}
	return n
}

// countStored adds up the messages outside memory: those of the stores, and those that wait behind their keys.
func (q *waitingQueue) countStored() (sum Counts) {
	sum.Waiting = q.lanes.count() + int64(q.saving)
	for _, s := range q.stores {
		n := s.Count()
		sum = Counts{sum.Waiting + n.Waiting, sum.Deferred + n.Deferred, sum.Lent + n.Lent, sum.Received + n.Received}
	}
	return sum
}

// tell notes an answer for the store of a durable message. It is sent when the queue is unlocked, together with the others.
func (q *waitingQueue) tell(m *message.Message, outcome Outcome) {
	if !m.Durable() {
		return
	}
	q.answers = append(q.answers, Answer{ID: m.ID, Outcome: outcome, Due: m.Due, Attempts: m.Attempts, origin: m.Origin})
	if q.lanes != nil {
		q.lanes.note(m, outcome)
		if r := q.lanes.resting; r != nil && outcome == Returned { // it would come again behind its line
			r.outdated = true
		}
	}
}

func (q *waitingQueue) tellAll(batch []message.Message, outcome Outcome) {
	for i := range batch {
		q.tell(&batch[i], outcome)
	}
}

// giveBack gives the durable messages of a batch to their stores, and returns the others.
func (q *waitingQueue) giveBack(batch []message.Message, outcome Outcome) (others []message.Message) {
	q.tellAll(batch, outcome)
	return slices.DeleteFunc(batch, func(m message.Message) bool { return m.Durable() })
}

// maxKeptAnswers limits the memory that a queue keeps for its next answers.
const maxKeptAnswers = 8192

// sendAnswers sends what tell has noted. Answers for a store that has gone are dropped: another node delivers those messages.
func (q *waitingQueue) sendAnswers() {
	for rest := q.answers; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].origin == rest[0].origin {
			n++
		}
		if s := q.storeOf(rest[0].origin); s != nil {
			s.Answer(rest[:n])
		}
		rest = rest[n:]
	}
	if q.answers = q.answers[:0]; cap(q.answers) > maxKeptAnswers {
		q.answers = nil
	}
}

// byRank returns the stores in the order in which they are read, for work that must not hold q.mu.
func (q *waitingQueue) byRank() []store {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.SortedStableFunc(slices.Values(q.stores), func(a, b store) int { return cmp.Compare(q.rankOf(a), q.rankOf(b)) })
}
