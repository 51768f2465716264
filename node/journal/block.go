package journal

import (
	"encoding/binary"
	"math"
	"slices"
	"sync/atomic"
)

// blockLength is the most messages in a block. A change rewrites its whole block, so longer ones cost
// time, and shorter ones cost memory for each message.
const blockLength = 512

// block holds neighbouring messages of a set. They never change, so copies of a set share it.
type block struct {
	// first and last are the lowest and the highest sequence number in the block.
	first, last uint64

	// earliest and latest bound the due times, so that most searches need not decode the block.
	earliest, latest int64

	count int

	// bytes encodes each message as its number and due time, both relative to the message before, and
	// its attempts.
	bytes []byte

	// counted caches the last result of countAfter. It is the only field that changes.
	counted atomic.Pointer[dueCount]
}

// dueCount says how many messages of a block are not due yet, at any time in [from, to).
type dueCount struct {
	from, to int64 // ns since the Unix epoch
	n        int
}

// countAfter counts the messages that are due after now.
func (b *block) countAfter(now int64) int {
	if b.latest <= now {
		return 0
	}
	c := b.counted.Load()
	if c == nil || now < c.from || now >= c.to { // a cached count holds until the next message falls due
		c = &dueCount{from: now, to: b.latest}
		for _, p := range b.appendTo(nil) {
			if p.due > now {
				c.n, c.to = c.n+1, min(c.to, p.due)
			}
		}
		b.counted.Store(c)
	}
	return c.n
}

// newBlock packs a sorted, non-empty list into a few bytes for each message, as differences from the previous one.
func newBlock(list []pending) *block {
	b := &block{first: list[0].number, last: list[len(list)-1].number, earliest: math.MaxInt64, latest: math.MinInt64, count: len(list)}
	var buffer [blockLength * 8]byte
	bytes, last := buffer[:0], pending{}
	for _, p := range list {
		bytes = p.appendAfter(bytes, last)
		b.earliest, b.latest, last = min(b.earliest, p.due), max(b.latest, p.due), p
	}
	b.bytes = slices.Clone(bytes)
	return b
}

// appendAfter encodes p for a block in which it follows last.
func (p pending) appendAfter(b []byte, last pending) []byte {
	return binary.AppendUvarint(binary.AppendVarint(binary.AppendUvarint(b, p.number-last.number), p.due-last.due), uint64(p.attempts))
}

// appendTo appends the block's messages to a list.
func (b *block) appendTo(list []pending) []pending {
	return decodeBlock(slices.Grow(list, b.count), b.bytes)
}

// decodeBlock appends the messages in the bytes of a block.
func decodeBlock(list []pending, bytes []byte) []pending {
	for p, at := (pending{}), 0; at < len(bytes); {
		p, at = p.decodeNext(bytes, at)
		list = append(list, p)
	}
	return list
}

// decodeNext undoes appendAfter for the message that follows p at an offset, and returns the offset after it.
func (p pending) decodeNext(b []byte, at int) (pending, int) {
	number, at := uvarintAt(b, at)
	due, at := uvarintAt(b, at)
	attempts, at := uvarintAt(b, at)
	return pending{p.number + number, p.due + unzigzag(due), uint16(attempts)}, at
}

// uvarintAt is a faster binary.Uvarint that reports no errors. Blocks come from newBlock, or have a checksum.
func uvarintAt(b []byte, at int) (v uint64, end int) {
	for shift := 0; at < len(b); shift += 7 {
		c := b[at]
		v, at = v|uint64(c&0x7f)<<(shift&63), at+1
		if c < 0x80 {
			break
		}
	}
	return v, at
}

// blockPosition is a decoded message with its index and byte offsets in a block.
type blockPosition struct {
	pending

	// previous is the message before, against which this one is encoded. It is zero for the first.
	previous pending

	// index is how many messages of the block come before this one.
	index int

	// begin and end delimit the message in block.bytes.
	begin, end int
}

// seek finds the first message from a sequence number on, which must not exceed b.last.
func (b *block) seek(number uint64) blockPosition {
	var previous pending
	for index, begin := 0, 0; ; index++ {
		p, end := previous.decodeNext(b.bytes, begin)
		if p.number >= number {
			return blockPosition{p, previous, index, begin, end}
		}
		previous, begin = p, end
	}
}

// without returns a copy of the block that lacks a message, without encoding the others again. It returns nil if the
// block's bounds depend on that message.
func (b *block) without(s blockPosition) *block {
	boundsDue := b.earliest != b.latest && (s.due == b.earliest || s.due == b.latest)
	if s.number == b.first || s.number == b.last || boundsDue {
		return nil
	}
	next, end := s.decodeNext(b.bytes, s.end)
	bytes := slices.Concat(b.bytes[:s.begin], next.appendAfter(make([]byte, 0, changeBytes), s.previous), b.bytes[end:])
	return &block{first: b.first, last: b.last, earliest: b.earliest, latest: b.latest, count: b.count - 1, bytes: bytes}
}
