package journal

import (
	"cmp"
	"slices"
	"sort"
)

// requeued holds the messages that have gone to the end of a cursor's queue, in that order: those that came back, and parked ones that
// became due. If they went to the front, a few that keep failing could block all others.
type requeued struct {
	// turns holds the messages in the order of their delivery, singly or in blocks.
	turns []turn

	// count is the number of messages in all turns.
	count int
}

// turn is one message or, because millions may become due at once, a block of them.
type turn struct {
	// one is the turn's message if many is nil.
	one pending

	// many holds the turn's messages, which are delivered by due time. If it is set, one does not
	// count.
	many *block

	// behind is the sequence number that the cursor must have read before this turn comes: the end of
	// the backlog when the turn was queued, or behindNone.
	behind uint64
}

// appendTo appends the turn's messages in the order of delivery.
func (t *turn) appendTo(list []pending) []pending {
	if t.many == nil {
		return append(list, t.one)
	}
	list = t.many.appendTo(list)
	slices.SortFunc(list[len(list)-t.many.count:], byDue)
	return list
}

func byDue(a, b pending) int {
	return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.number, b.number))
}

// push queues a message for redelivery after the one with the sequence number behind.
func (q *requeued) push(p pending, behind uint64) {
	q.turns, q.count = append(q.turns, turn{one: p, behind: behind}), q.count+1
}

// pushAll is like push for a whole set. It shares the set's blocks, because millions of messages may be due at once.
func (q *requeued) pushAll(s pendingSet, behind uint64) {
	for _, b := range s.blocks {
		if b.count == 1 { // a block would take three times the memory
			q.push(b.appendTo(nil)[0], behind)
		} else {
			q.turns, q.count = append(q.turns, turn{many: b, behind: behind}), q.count+b.count
		}
	}
}

// takeBefore removes and returns a batch of the messages whose turn comes before the given unread message.
func (q *requeued) takeBefore(unread uint64) (list []pending) {
	for ; q.hasBefore(unread) && len(list) < readMessages; q.turns = q.turns[1:] {
		list = q.turns[0].appendTo(list)
	}
	if q.count -= len(list); q.count == 0 {
		q.turns = nil
	}
	return list
}

// hasBefore reports whether a requeued message is to be delivered before the unread one with this sequence number.
func (q *requeued) hasBefore(unread uint64) bool {
	return len(q.turns) > 0 && q.turns[0].behind < unread
}

func (q *requeued) clone() requeued { return requeued{slices.Clone(q.turns), q.count} }

// addTo adds all messages to a set. It shares large blocks instead of copying them, but only those that begin after the
// last shared one, because the blocks of a set are sorted and must not overlap.
func (q *requeued) addTo(s *pendingSet) {
	var shared pendingSet
	var others []pending
	var last uint64
	for _, t := range q.turns {
		if b := t.many; b != nil && b.count >= blockLength/2 && b.first > last {
			shared.push(b)
			last = b.last
			continue
		}
		others = t.appendTo(others)
		if len(others) >= readMessages {
			s.add(others)
			others = others[:0]
		}
	}
	s.add(others)
	if shared.count > s.count { // the smaller one is copied
		shared, *s = *s, shared
	}
	s.addAll(shared)
}

// take removes the messages in gone, which is sorted by sequence number, and appends to taken those
// that were in the queue.
func (q *requeued) take(gone []change, taken []pending) []pending {
	before, kept := len(taken), 0
	for i := range q.turns {
		t := &q.turns[i]
		if first, last := t.numbers(); changesAny(gone, first, last) {
			var rest []pending
			if rest, taken = cutGone(t.byNumber(), gone, taken); len(rest) == 0 {
				continue
			}
			t.many = newBlock(rest)
		}
		if kept != i {
			q.turns[kept] = *t
		}
		kept++
	}
	clear(q.turns[kept:])
	q.turns, q.count = q.turns[:kept], q.count-(len(taken)-before)
	return taken
}

// numbers returns the lowest and the highest sequence number in the turn.
func (t *turn) numbers() (first, last uint64) {
	if t.many == nil {
		return t.one.number, t.one.number
	}
	return t.many.first, t.many.last
}

// byNumber returns the turn's messages by sequence number.
func (t *turn) byNumber() []pending {
	if t.many == nil {
		return []pending{t.one}
	}
	return t.many.appendTo(nil)
}

// behindNone marks the turns of messages that were passed over, and so wait for no unread one.
const behindNone = 0

// insertUnread merges sorted, unread messages into the queue, each where it would have been delivered anyway.
func (q *requeued) insertUnread(unread []pending) {
	if len(unread) == 0 {
		return
	}
	q.count += len(unread)
	from := sort.Search(len(q.turns), func(i int) bool { return q.turns[i].behind >= unread[0].number })
	to := from
	if from > 0 && q.turns[from-1].hasRoomFor(unread[0]) { // or a cursor that passes a few at a time would get a turn for each
		from--
		unread = append(q.turns[from].byNumber(), unread...)
	}
	var merged requeued
	for ; to < len(q.turns) && len(unread) > 0; to++ {
		before, _ := slices.BinarySearchFunc(unread, q.turns[to].behind+1, byNumber)
		merged.pushUnread(unread[:before])
		merged.turns, unread = append(merged.turns, q.turns[to]), unread[before:]
	}
	merged.pushUnread(unread)
	q.turns = slices.Replace(q.turns, from, to, merged.turns...)
}

// hasRoomFor reports whether an unread message may be appended to this element of the queue. The
// element must hold less than half a block of earlier messages that the cursor has moved past
// without delivering them.
func (t *turn) hasRoomFor(unread pending) bool {
	_, last := t.numbers()
	return t.behind == behindNone && last < unread.number && (t.many == nil || t.many.count < blockLength/2)
}

// pushUnread appends messages that the cursor has moved past without delivering them. Unlike
// requeued messages, they do not wait for the backlog.
func (q *requeued) pushUnread(sorted []pending) {
	q.pushAll(pendingSet{blocks: newBlocks(sorted)}, behindNone)
}
