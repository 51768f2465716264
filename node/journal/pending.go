package journal

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// pending is a message that is not finished, without its body.
type pending struct {
	// number is the message's sequence number in its topic, from 1.
	number uint64

	// due is its latest Message.Due, on the wall clock, or dueAtOnce. If due and attempts are both 0,
	// the message has those that it was published with.
	due int64

	attempts uint16
}

// applyTo gives m the attempts and due time in p. If both are 0, as for a message that was never
// read, m keeps those that it was published with.
func (p pending) applyTo(m *message.Message) {
	if p.attempts != 0 || p.due != 0 {
		m.Attempts, m.Due = p.attempts, p.dueTime()
	}
}

// takeFrom copies attempts and due time from m. It keeps dueAtOnce on a message that was made due early and never
// tried: if attempts and due were both 0, applyTo would leave the message with the delay that it was published with.
func (p *pending) takeFrom(m *message.Message) {
	madeDueEarly := p.due == dueAtOnce && p.attempts == 0 && m.Due == 0 && m.Attempts == 0
	if !madeDueEarly {
		p.attempts, p.due = m.Attempts, m.Due
	}
}

// dueTime returns the due time for Message.Due, in which 0 means at once.
func (p pending) dueTime() int64 {
	if p.due == dueAtOnce {
		return 0
	}
	return p.due
}

// change puts a message into a pendingSet, or takes it out.
type change struct {
	pending

	// gone takes the message out. Otherwise it is inserted, or its state is overwritten.
	gone bool

	// running goes with gone, for a revoked message that a consumer may be running; see revoke_running.go.
	running bool
}

func removal(p pending) change { return change{pending: p, gone: true} }

func insertions(list []pending) []change {
	changes := make([]change, len(list))
	for i, p := range list {
		changes[i].pending = p
	}
	return changes
}

// lastOfEach sorts changes by sequence number, and keeps the last one of each.
func lastOfEach(changes []change) []change {
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(a.number, b.number) })
	kept := changes[:0]
	for i, c := range changes {
		if i+1 == len(changes) || changes[i+1].number != c.number {
			kept = append(kept, c)
		}
	}
	return kept
}

// pendingSet holds messages by sequence number, in five to ten bytes each: millions may be deferred for weeks. The zero value is empty.
type pendingSet struct {
	// blocks are sorted by sequence number, do not overlap, and are never empty.
	blocks []*block

	// count is the number of messages in all blocks.
	count int
}

// get returns the message with a sequence number. If that is missing, the result has only the number.
func (s *pendingSet) get(number uint64) (p pending, found bool) {
	if i := s.search(number); i < len(s.blocks) {
		p = s.blocks[i].seek(number).pending
	}
	if p.number != number || number == 0 { // no message has the number 0, but an unset p would match it
		return pending{number: number}, false
	}
	return p, true
}

// countAfter counts the messages that are due after now.
func (s *pendingSet) countAfter(now int64) (n int64) {
	for _, b := range s.blocks {
		n += int64(b.countAfter(now))
	}
	return n
}

// firstDue returns the numbers of the first n messages that are due.
func (s *pendingSet) firstDue(n int, now int64) (numbers []uint64) {
	for i := 0; i < len(s.blocks) && len(numbers) < n; i++ {
		if s.blocks[i].earliest > now {
			continue
		}
		for _, p := range s.blocks[i].appendTo(nil) {
			if p.due <= now && len(numbers) < n {
				numbers = append(numbers, p.number)
			}
		}
	}
	return numbers
}

func (s *pendingSet) clone() pendingSet { return pendingSet{slices.Clone(s.blocks), s.count} }

// push adds a block whose numbers are higher than all in the set.
func (s *pendingSet) push(b *block) { s.blocks, s.count = append(s.blocks, b), s.count+b.count }

// search returns the index of the first block that has this sequence number or a higher one.
func (s *pendingSet) search(number uint64) int {
	return sort.Search(len(s.blocks), func(i int) bool { return s.blocks[i].last >= number })
}

// mergeSpace holds the lists of one update. A few changes rewrite a whole block, so new lists were most of the garbage of retries.
type mergeSpace struct{ old, merged [2 * blockLength]pending }

var mergeSpaces = sync.Pool{New: func() any { return new(mergeSpace) }}

// update applies changes, which are sorted by sequence number without duplicates. It rewrites only affected blocks.
func (s *pendingSet) update(changes []change) {
	if len(changes) > 0 {
		s.apply(changes, func(pending) {})
	}
}

// take removes the messages in gone, which is sorted by sequence number, and returns those that
// were in the set.
func (s *pendingSet) take(gone []change) (taken []pending) {
	if s.count > 0 {
		s.apply(gone, func(p pending) { taken = append(taken, p) })
	}
	return taken
}

// apply is like update, and calls changed with each message that it removes or overwrites.
func (s *pendingSet) apply(changes []change, changed func(pending)) {
	space := mergeSpaces.Get().(*mergeSpace)
	defer mergeSpaces.Put(space)
	old, merged := space.old[:0], space.merged[:0]
	for len(changes) > 0 {
		// Each round applies changes[:n] to blocks[from:to]. The last block also takes all changes beyond its end.
		from := max(0, min(s.search(changes[0].number), len(s.blocks)-1))
		to, n := min(from+1, len(s.blocks)), len(changes)
		if to < len(s.blocks) {
			n = sort.Search(n, func(i int) bool { return changes[i].number > s.blocks[from].last })
		}
		if from > 0 && s.blocks[from-1].count+s.blocks[from].count < blockLength/2 { // so that blocks stay large as a set thins out
			from--
		}
		if n <= fewChanges && to == from+1 && s.cut(from, changes[0], changed) {
			changes = changes[1:]
			continue
		}
		old = old[:0]
		for _, b := range s.blocks[from:to] {
			old = b.appendTo(old)
		}
		merged, changes = merge(merged[:0], old, changes[:n], changed), changes[n:]
		s.blocks, s.count = slices.Replace(s.blocks, from, to, newBlocks(merged)...), s.count+len(merged)-len(old)
	}
	if s.count == 0 {
		s.blocks = nil
	}
}

// fewChanges is how many removals are cheaper one by one than by rewriting their block.
const fewChanges = 3

// cut is the fast path for removing one message from block i without encoding the block again. It
// reports whether the change is dealt with, which includes a removal of a missing message. It calls
// changed with the message that it removes.
func (s *pendingSet) cut(i int, one change, changed func(pending)) bool {
	b := s.blocks[i]
	if !one.gone || one.number > b.last {
		return one.gone
	}
	found := b.seek(one.number)
	if found.number != one.number {
		return true
	}
	if b = b.without(found); b == nil {
		return false
	}
	s.blocks[i], s.count = b, s.count-1
	changed(found.pending)
	return true
}

// merge applies sorted changes to a sorted list, and appends the result to merged.
func merge(merged, list []pending, changes []change, changed func(pending)) []pending {
	for _, c := range changes {
		for ; len(list) > 0 && list[0].number <= c.number; list = list[1:] {
			if list[0].number < c.number {
				merged = append(merged, list[0])
			} else {
				changed(list[0])
			}
		}
		if !c.gone {
			merged = append(merged, c.pending)
		}
	}
	return append(merged, list...)
}

// newBlocks packs a sorted list into as few blocks as possible, of nearly equal length.
func newBlocks(list []pending) (all []*block) {
	for left := (len(list) + blockLength - 1) / blockLength; left > 0; left-- {
		n := len(list) / left
		all, list = append(all, newBlock(list[:n])), list[n:]
	}
	return all
}

// add puts in messages of any order.
func (s *pendingSet) add(list []pending) { s.update(lastOfEach(insertions(list))) }

// addAll puts in the messages of another set. Blocks that are less than half full are merged, to keep blocks large.
func (s *pendingSet) addAll(other pendingSet) {
	var list []pending
	for _, b := range other.blocks {
		if n := len(s.blocks); n == 0 || (s.blocks[n-1].last < b.first && b.count >= blockLength/2) {
			s.push(b) // the block goes at the end, so it is shared without decoding
		} else {
			list = b.appendTo(list[:0])
			s.add(list)
		}
	}
}

// between returns the messages with sequence numbers in [from, to).
func (s *pendingSet) between(from, to uint64) iter.Seq[pending] {
	return func(yield func(pending) bool) {
		var list []pending
		for i := s.search(from); i < len(s.blocks) && s.blocks[i].first < to; i++ {
			list = s.blocks[i].appendTo(list[:0])
			for _, p := range list {
				if from <= p.number && p.number < to && !yield(p) {
					return
				}
			}
		}
	}
}

const noNumber = math.MaxUint64 // higher than that of any message

func (s *pendingSet) all() iter.Seq[pending] { return s.between(0, noNumber) }

// countBetween counts the messages with sequence numbers in [from, to). It is quick for a narrow range, and for one that leaves out little.
func (s *pendingSet) countBetween(from, to uint64) int {
	if from >= to {
		return 0
	}
	begin, end := s.search(from), s.search(to)
	edges := s.countBelow(end, to) - s.countBelow(begin, from) // corrects for the blocks that from and to cut through
	if narrow := 2*(end-begin) <= len(s.blocks); narrow {
		return countIn(s.blocks[begin:end]) + edges
	}
	outside := countIn(s.blocks[:begin]) + countIn(s.blocks[end:])
	return s.count - outside + edges
}

func countIn(blocks []*block) (n int) {
	for _, b := range blocks {
		n += b.count
	}
	return n
}

// countBelow counts the messages of the block at an index that come before a sequence number.
func (s *pendingSet) countBelow(i int, number uint64) (n int) {
	if i < len(s.blocks) && s.blocks[i].first < number {
		n = s.blocks[i].seek(number).index
	}
	return n
}

func byNumber(p pending, number uint64) int { return cmp.Compare(p.number, number) }

// takeFirst removes and returns the messages of the first block, which have the lowest sequence
// numbers. The set must not be empty.
func (s *pendingSet) takeFirst() []pending {
	list := s.blocks[0].appendTo(nil)
	s.dropBlocks(1)
	return list
}

func (s *pendingSet) dropBlocks(n int) {
	s.count -= countIn(s.blocks[:n])
	clear(s.blocks[:n])
	if s.blocks = s.blocks[n:]; s.count == 0 {
		s.blocks = nil
	}
}

// takeDue removes and returns the messages that are due. It also returns when the next one is, or math.MaxInt64.
func (s *pendingSet) takeDue(now int64) (due pendingSet, next int64) {
	rest := pendingSet{blocks: s.blocks[:0]}
	next = math.MaxInt64
	for _, b := range s.blocks {
		if b.latest <= now {
			due.push(b)
			continue
		}
		if b.earliest <= now {
			list := b.appendTo(nil)
			due.push(newBlock(slices.DeleteFunc(slices.Clone(list), func(p pending) bool { return p.due > now })))
			b = newBlock(slices.DeleteFunc(list, func(p pending) bool { return p.due <= now }))
		}
		rest.push(b)
		next = min(next, b.earliest)
	}
	clear(s.blocks[len(rest.blocks):])
	*s = rest
	return due, next
}
