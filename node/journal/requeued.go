package journal

import (
	"cmp"
	"slices"
)

// requeued holds the messages that have gone to the end of a cursor's queue, in that order: those that came back, and parked ones that
// became due. If they went to the front, a few that keep failing could block all others.
type requeued struct {
	turns []turn
	count int
}

// turn is one message or, because millions may become due at once, a block of them.
type turn struct {
	one    pending
	many   *block
	behind uint64 // it is not delivered before the message with this sequence number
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

// remove removes messages, which are sorted by sequence number.
func (q *requeued) remove(gone []change) {
	isGone := func(p pending) bool { return changesAny(gone, p.number, p.number) }
	all := q.turns
	*q = requeued{}
	for _, t := range all {
		switch {
		case t.many != nil && changesAny(gone, t.many.first, t.many.last):
			q.pushList(slices.DeleteFunc(t.many.appendTo(nil), isGone), t.behind)
		case t.many != nil || !isGone(t.one):
			q.pushTurn(t)
		}
	}
}

// insertUnread merges sorted, unread messages into the queue, each where it would have been delivered anyway.
func (q *requeued) insertUnread(unread []pending) {
	const behindNone = 0 // they wait for no unread message
	all := q.turns
	*q = requeued{}
	for _, t := range all {
		before, _ := slices.BinarySearchFunc(unread, t.behind+1, byNumber)
		q.pushList(unread[:before], behindNone)
		q.pushTurn(t)
		unread = unread[before:]
	}
	q.pushList(unread, behindNone)
}

// pushList is like push for a list that is sorted by sequence number.
func (q *requeued) pushList(sorted []pending, behind uint64) {
	q.pushAll(pendingSet{blocks: newBlocks(sorted)}, behind)
}

// pushTurn queues a single message or a block of them again, behind the same unread message as before.
func (q *requeued) pushTurn(t turn) {
	if t.many == nil {
		q.push(t.one, t.behind)
	} else {
		q.pushAll(pendingSet{blocks: []*block{t.many}}, t.behind)
	}
}
