package journal

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Any message can be taken out of a backlog, and no other is written again or changes its turn. A topic notes the number as dropped. A
// cursor moves past the message, and lists the ones before it as unfinished, in a few bytes each.

// Picking returns the next chosen messages, up to n and maxBytes of bodies, and a function that removes them. At the end it returns none.
type Picking func(n, maxBytes int) (batch []message.Message, remove func() error, err error)

// Pick returns an iterator that reads and removes wanted messages from anywhere among those that wait in the topic now.
// The topic must not be open, that is, releasing messages to its channels.
func (t *Topic) Pick(wants func(*message.Message) bool) Picking { return t.PickFrom(0, wants) }

// PickFrom is a faster Pick for a caller that wants no id below lowest.
func (t *Topic) PickFrom(lowest message.ID, wants func(*message.Message) bool) Picking {
	p := picker{topic: t, deliveryOrder: t.deliveryOrder(), wants: wants, lowest: lowest}
	return func(n, maxBytes int) ([]message.Message, func() error, error) {
		batch, numbers, err := p.next(n, maxBytes)
		var spans []span
		for _, number := range numbers {
			spans = appendSpan(spans, span{number, number})
		}
		return batch, func() error { return t.dropDurably(spans...) }, err
	}
}

// dropDurably drops sorted ranges of waiting messages, and waits for the disk.
func (t *Topic) dropDurably(spans ...span) error {
	unlock := t.lockToPropose()
	t.dropSpans(spans)
	unlock()
	return t.Flush()
}

// dropSpans drops ranges of messages that wait in the topic. The locks of lockToPropose are held.
func (t *Topic) dropSpans(spans []span) { t.changeHeader(kindDropWaiting, t.appendDrop(nil, spans)) }

// appendDrop appends the fields of a kindDropWaiting record: a number through which all waiting messages are dropped,
// and further spans. A span that no waiting message precedes is folded into that number.
func (h *header) appendDrop(b []byte, spans []span) []byte {
	through := h.released
	for ; len(spans) > 0 && h.count(through+1, spans[0].from) == 0; spans = spans[1:] {
		through = max(through, spans[0].to)
	}
	return appendSpans(appendUints(b, through), spans)
}

// Pick returns an iterator that reads and removes wanted messages from anywhere in the channel's backlog; the others
// keep their order. The caller ensures that nothing is delivered meanwhile.
func (c *Cursor) Pick(wants func(*message.Message) bool) Picking { return c.PickFrom(0, wants) }

// PickFrom is a faster Pick for a caller that wants no id below lowest.
func (c *Cursor) PickFrom(lowest message.ID, wants func(*message.Message) bool) Picking {
	p := picker{topic: c.topic, deliveryOrder: c.deliveryOrder(), wants: wants, lowest: lowest}
	return func(n, maxBytes int) ([]message.Message, func() error, error) {
		batch, numbers, err := p.next(n, maxBytes)
		if len(batch) == 0 || c.halted.Load() {
			return nil, nil, err
		}
		// Only messages behind the cursor's position can be finished one by one.
		if err := c.passOver(slices.Max(numbers)+1, c.keepTurns); err != nil {
			return nil, nil, err
		}
		c.topic.mu.Lock()
		defer c.topic.mu.Unlock()
		c.picked = make(map[message.ID]uint64, len(batch)) // lets Topic.MoveEach finish these messages by id
		for i := range batch {
			c.picked[batch[i].ID] = numbers[i]
		}
		return batch, func() error {
			c.dropPicked(numbers)
			return nil
		}, nil
	}
}

// dropPicked finishes the batch that Pick has returned last, given its sequence numbers.
func (c *Cursor) dropPicked(numbers []uint64) {
	gone := make([]change, len(numbers))
	for i, number := range numbers {
		gone[i] = removal(pending{number: number})
	}
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	c.picked = nil
	c.dropReturned(lastOfEach(gone))
}

// Release makes up to n wanted messages due now, among those that are deferred in the cursor, and returns how many. The caller
// ensures that nothing is delivered meanwhile.
func (c *Cursor) Release(wants func(*message.Message) bool, n int) (released int, _ error) {
	p := picker{topic: c.topic, deliveryOrder: c.deferredOrder(), wants: wants}
	for released < n {
		batch, numbers, err := p.next(n-released, readBytes)
		if len(batch) == 0 || c.halted.Load() {
			return released, err
		}
		// The cursor stores due times only for messages behind its position.
		if err := c.passOver(slices.Max(numbers)+1, c.keepTurns); err != nil {
			return released, err
		}
		due := make([]change, len(numbers))
		for i, number := range numbers {
			due[i].pending = pending{number: number, attempts: batch[i].Attempts, due: dueAtOnce}
		}
		c.makeDue(due)
		released += len(batch)
	}
	return released, nil
}

// makeDue replaces the states of deferred messages with ones that are due. due is sorted. The messages must not be lent.
func (c *Cursor) makeDue(due []change) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	isIn := func(set *pendingSet, one change) bool {
		_, found := set.get(one.number)
		return found
	}
	if slices.ContainsFunc(due, func(one change) bool { return isIn(&c.aside, one) }) {
		c.rewind() // moves all set-aside messages to c.redeliver, from which the channel reads them again
	}
	for i, p := range c.front {
		if at, found := slices.BinarySearchFunc(due, p.number, changeByNumber); found {
			c.front[i] = due[at].pending
			c.recordChange(due[at])
		}
	}
	for _, set := range []*pendingSet{&c.redeliver, &c.parked} {
		here := slices.DeleteFunc(slices.Clone(due), func(one change) bool { return !isIn(set, one) })
		set.update(here)
		for _, one := range here {
			c.recordChange(one)
		}
	}
	c.earliest = 0 // so that the parked messages are searched again
	c.unparkDue()
}

// dropReturned finishes messages that await redelivery, in whichever queue of the cursor. gone is sorted. Topic.mu is
// held.
func (c *Cursor) dropReturned(gone []change) {
	for _, one := range gone {
		c.recordChange(one)
	}
	c.takeReturned(gone)
}

// takeReturned takes messages out of the cursor's queues, and returns those that were there. The queues that need a
// search come last. gone is sorted. Topic.mu is held.
func (c *Cursor) takeReturned(gone []change) []pending {
	taken := slices.Concat(c.parked.take(gone), c.redeliver.take(gone), c.aside.take(gone))
	if len(taken) < len(gone) {
		c.front, taken = cutGone(c.front, gone, taken)
		taken = c.requeued.take(gone, taken)
	}
	return taken
}

// cutGone moves the messages that are in gone from a list to the end of taken. gone is sorted.
func cutGone(list []pending, gone []change, taken []pending) (rest, _ []pending) {
	rest = list[:0]
	for _, p := range list {
		if changesAny(gone, p.number, p.number) {
			taken = append(taken, p)
		} else {
			rest = append(rest, p)
		}
	}
	return rest, taken
}

func changeByNumber(c change, number uint64) int { return byNumber(c.pending, number) }

// changesAny reports whether sorted changes have a number in a range, both ends included.
func changesAny(changes []change, from, to uint64) bool {
	i, _ := slices.BinarySearchFunc(changes, from, changeByNumber)
	return i < len(changes) && changes[i].number <= to
}

// passStep is how many messages a cursor passes under one lock and in one write.
const passStep = 1 << 16

// passOver moves the cursor forward to a sequence number without losing the unread messages on the way, which become
// unfinished ones. keep must queue those that are due, and is called under Topic.mu.
func (c *Cursor) passOver(to uint64, keep func([]pending)) error {
	for c.passSome(to, keep) {
		if err := c.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// passSome is one step of passOver. It advances by at most passStep messages, to hold the lock only briefly, and
// reports whether the cursor has further to go.
func (c *Cursor) passSome(to uint64, keep func([]pending)) (more bool) {
	defer c.topic.lockToPropose()()
	if c.next >= to || c.ended {
		return false
	}
	c.pass(min(to, c.next+passStep), keep)
	c.proposeChanges()
	return c.next < to
}

// pass moves the cursor's position forward to end, and records the unread messages on the way as
// unfinished, so that they are still delivered. It queues the deferred ones itself, and keep must
// queue the others. Topic.mu is held.
func (c *Cursor) pass(end uint64, keep func([]pending)) {
	if c.next >= end {
		return
	}
	deferred := c.keepDeferred(end)
	var passed []pending
	for spanFrom, spanEnd := range c.topic.undropped(c.next, end) {
		passed = append(passed, consecutive(spanFrom, spanEnd)...)
	}
	passed = slices.DeleteFunc(passed, func(p pending) bool { // keepDeferred has already queued its messages
		_, found := slices.BinarySearchFunc(deferred, p.number, byNumber)
		return found
	})
	for _, p := range passed {
		c.recordChange(change{pending: p})
	}
	keep(passed)
	c.next = end
	c.markDirty()
}

// keepTurns queues the unread messages that passOver has skipped, so that they are still delivered in the same order.
func (c *Cursor) keepTurns(passed []pending) {
	if c.ordered {
		c.redeliver.add(passed)
	} else {
		c.requeued.insertUnread(passed)
	}
}

// SkipUnseen applies a replay from the sequence number start to the messages that wait behind the cursor's position but
// have never reached a consumer. It finishes those before start, unless they are deferred, and counts those from start
// on as staying. With preview it only counts.
func (c *Cursor) SkipUnseen(start uint64, preview bool) (skipped, staying int64) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	returned, now := c.returned(), c.topic.clock().Now()
	var gone []change
	for p := range returned.all() {
		switch {
		case p.attempts > 0: // a consumer has had it
		case p.number >= start:
			staying++
		case p.due <= now:
			gone = append(gone, removal(p))
		}
	}
	if !preview {
		c.dropReturned(gone)
	}
	return int64(len(gone)), staying
}

// picker reads the messages of a deliveryOrder, and returns the wanted ones.
type picker struct {
	topic         *Topic
	deliveryOrder *deliveryOrder

	// wants selects the messages to return. Nil selects all.
	wants func(*message.Message) bool

	// lowest is an id below which no message is wanted, or 0. Many ids come in several requests, each
	// of which would otherwise read all the messages that the earlier ones have left.
	lowest message.ID

	// run holds the previous message, and spares a lookup if it holds the next one too. It may be nil.
	run *run

	// list has the messages that were taken from deliveryOrder, and not looked at yet.
	list []pending

	// read caches the consecutive messages that were last read from the topic.
	read []message.Message

	// first is the sequence number of read[0].
	first uint64
}

// next returns up to n wanted messages with their sequence numbers. Only a single message may exceed maxBytes.
func (p *picker) next(n, maxBytes int) (batch []message.Message, numbers []uint64, err error) {
	for ; len(batch) < n; p.list = p.list[1:] {
		if len(p.list) == 0 {
			p.list = p.deliveryOrder.take()
		}
		if len(p.list) == 0 {
			break
		}
		if p.lowest != 0 && p.skips(p.list[0].number) {
			continue
		}
		m, found, err := p.message(p.list[0])
		if err != nil {
			return nil, nil, err
		}
		if !found || (p.wants != nil && !p.wants(&m)) {
			continue
		}
		maxBytes -= len(m.Body)
		if maxBytes < 0 && len(batch) > 0 {
			break
		}
		m.Body = strings.Clone(m.Body) // or the body would keep its whole read buffer alive
		batch = append(batch, m)
		numbers = append(numbers, p.list[0].number)
	}
	return batch, numbers, nil
}

// skips reports whether a message is in a run whose ids are all below p.lowest.
func (p *picker) skips(number uint64) bool {
	if !p.isInRun(number) {
		_, table := p.topic.view()
		if p.run = table.find(number); !p.isInRun(number) {
			return false
		}
		if p.run.highestID.Load() == 0 {
			p.run.highestID.Store(uint64(p.topic.readHighestID(table, p.run)))
		}
	}
	highest := message.ID(p.run.highestID.Load())
	return highest != 0 && highest < p.lowest
}

func (p *picker) isInRun(number uint64) bool {
	return p.run != nil && p.run.first <= number && number < p.run.end
}

// readHighestID returns the highest id in a run, or 0 if it cannot read all of the run.
func (t *Topic) readHighestID(table *runTable, r *run) (highest message.ID) {
	for from := r.first; from < r.end; {
		p, err := t.load(table, r, readHint{from, allMessages})
		if err != nil || p == nil {
			return 0
		}
		first, batch := p.from(from)
		if len(batch) == 0 { // the run has nothing from here on
			break
		}
		for i := range batch {
			highest = max(highest, batch[i].ID)
		}
		from = first + uint64(len(batch))
	}
	return highest
}

// message reads the stored message that one stands for, with its latest attempts and due time. It keeps the last batch
// that it has read, which often has the next message too.
func (p *picker) message(one pending) (m message.Message, found bool, err error) {
	isRead := func() bool { return p.first <= one.number && one.number < p.first+uint64(len(p.read)) }
	if !isRead() {
		p.first, p.read, err = p.topic.readSome(one.number, 1)
	}
	if !isRead() {
		return m, false, err
	}
	m = p.read[one.number-p.first]
	one.applyTo(&m)
	return m, true, nil
}
