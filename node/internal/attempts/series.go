package attempts

import (
	"unsafe"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// series holds the records of one channel in one pool. Log.mu guards it.
type series struct {
	// oldest and newest are the ends of a list of blocks. Both are nil if it is empty.
	oldest, newest *block

	// count is the number of records in the blocks.
	count int

	// forgottenErrors sums up the errors among the forgotten records. So a storm neither hides a rare
	// error, nor caps the count of a frequent one.
	forgottenErrors errorList

	// postponed counts, by message, the records of first attempts that were postponed. The next
	// delivery has the number 1 again, so only this tells it from a first one. It is nil if empty.
	postponed map[message.ID]int

	// completeFrom is the time after which no record has been forgotten. It is 0 if none has.
	completeFrom int64

	// bytes is the memory of the blocks and of forgottenErrors. Only the pool changes it.
	bytes int

	// grownAt is the value of pool.growths when bytes last rose by a write.
	grownAt uint64

	// index is the position in pool.members, while bytes is above 0.
	index int
}

// block holds records that are forgotten together. Its lists only grow.
type block struct {
	entries []entry

	// labels holds what the entries have in common. Keeping it apart leaves them without pointers, so
	// the garbage collector need not read them.
	labels []label

	// textBytes is the length of all texts in labels.
	textBytes int

	// postponed is the number of entries that series.postponed counts.
	postponed int

	// next is the following, newer block, or nil.
	next *block
}

// entry is the part of a record that differs from one delivery to the next.
type entry struct {
	id message.ID

	// published is the timestamp of the message, in Unix nanoseconds.
	published int64

	// began and ended are on the channel's clock.
	began, ended int64

	// abandonedMs is for how many milliseconds before its end the delivery had no worker any more.
	abandonedMs uint32

	attempt uint16

	// label is an index into block.labels.
	label uint16
}

// label is the part of a record that many deliveries share.
type label struct {
	Ending

	// kind is equal for errors that differ only in their ids.
	kind uint64
}

func (l *label) textBytes() int { return len(l.Worker) + len(l.Error) }

const (
	// A block has room for a quarter of the records that its series has, within these bounds. So a
	// channel with few records needs little memory, and forgets only some of them at a time.
	minBlock = 2
	maxBlock = 128

	// maxLabels ends a block early. Each write searches its labels, and their texts may be long.
	maxLabels = 64

	// postponedBytes estimates the memory of an id in series.postponed.
	postponedBytes = 40
)

func (b *block) isFull() bool { return len(b.entries) == cap(b.entries) || len(b.labels) == maxLabels }

func (b *block) bytes() int {
	const entryBytes, labelBytes = int(unsafe.Sizeof(entry{})), int(unsafe.Sizeof(label{}))
	return int(unsafe.Sizeof(*b)) + cap(b.entries)*entryBytes + cap(b.labels)*labelBytes + b.textBytes + b.postponed*postponedBytes
}

// indexOf returns the position of a label, which it adds if necessary.
func (b *block) indexOf(l *label) uint16 {
	for i := len(b.labels) - 1; i >= 0; i-- {
		if b.labels[i] == *l {
			return uint16(i)
		}
	}
	b.labels = append(b.labels, *l)
	b.textBytes += l.textBytes()
	return uint16(len(b.labels) - 1)
}

// add appends records that have one label.
func (s *series) add(p *pool, l *label, entries []entry) {
	for len(entries) > 0 {
		bytesBefore := 0
		if s.newest == nil || s.newest.isFull() {
			s.addBlock(p)
		} else {
			bytesBefore = s.newest.bytes()
		}
		b := s.newest
		index := b.indexOf(l)
		fitting := entries[:min(len(entries), cap(b.entries)-len(b.entries))]
		for i := range fitting {
			fitting[i].label = index
			if l.postponesFirst(&fitting[i]) {
				s.notePostponed(b, fitting[i].id)
			}
		}
		b.entries = append(b.entries, fitting...)
		s.count += len(fitting)
		entries = entries[len(fitting):]
		if grown := b.bytes() - bytesBefore; grown > 0 {
			p.grow(s, grown)
		}
	}
}

func (l *label) postponesFirst(e *entry) bool {
	return e.attempt <= 1 && l.Outcome == api.AttemptPostponed
}

// notePostponed counts a record that is being added to b.
func (s *series) notePostponed(b *block, id message.ID) {
	if s.postponed == nil {
		s.postponed = map[message.ID]int{}
	}
	s.postponed[id]++
	b.postponed++
}

// forgetPostponed undoes notePostponed for all records of b.
func (s *series) forgetPostponed(b *block) {
	if b.postponed == 0 {
		return
	}
	for _, e := range b.entries {
		if !b.labels[e.label].postponesFirst(&e) {
			continue
		}
		if s.postponed[e.id]--; s.postponed[e.id] == 0 {
			delete(s.postponed, e.id)
		}
	}
	if len(s.postponed) == 0 {
		s.postponed = nil // an empty map keeps its memory
	}
}

// addBlock appends an empty block.
func (s *series) addBlock(p *pool) {
	size := min(max(s.count/4, minBlock), maxBlock)
	b := p.spare
	if b != nil && size == maxBlock {
		p.spare = nil
		clear(b.labels)
		*b = block{entries: b.entries[:0], labels: b.labels[:0]}
	} else {
		b = &block{entries: make([]entry, 0, size)}
	}
	if s.newest == nil {
		s.oldest = b
	} else {
		s.newest.next = b
	}
	s.newest = b
}

// forgetOldest drops the oldest block or, if forgottenErrors takes most of the memory, a part of that.
// It returns the bytes that this has freed, which are negative if forgottenErrors has grown by more.
func (s *series) forgetOldest(p *pool) (freed int) {
	errorBytes := s.forgottenErrors.bytes()
	if 2*errorBytes > s.bytes {
		s.forgottenErrors = s.forgottenErrors.shrunk()
		return errorBytes - s.forgottenErrors.bytes()
	}
	b := s.oldest
	s.oldest, b.next = b.next, nil
	if s.oldest == nil {
		s.newest = nil
	}
	s.count -= len(b.entries)
	s.completeFrom = b.entries[len(b.entries)-1].ended + 1
	s.forgottenErrors.addAll(b)
	s.forgetPostponed(b)
	if p.reusesBlocks && cap(b.entries) == maxBlock {
		p.spare = b
	}
	return b.bytes() + errorBytes - s.forgottenErrors.bytes()
}
