// Package memqueue holds messages in memory: those that wait in a FIFO, and those that are not due
// in a heap. It takes no locks, so the caller's lock guards each queue.
package memqueue

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// FIFO is a first-in first-out queue of messages. They are stored by value in blocks that come from
// a pool and go back to it as they are read, so a queue in steady state allocates nothing and an
// empty one holds nothing.
type FIFO struct {
	// head and tail are the ends of a list of chunks. Both are nil when the queue is empty.
	head, tail *chunk

	// count is the number of messages, and bytes the total size of their bodies.
	count int
	bytes int64

	// released is at least the number of chunks that have left the queue. It shows whether a
	// Bookmark is still valid.
	released uint64
}

// Len counts the messages.
func (m *FIFO) Len() int { return m.count }

// Bytes returns the total size of their bodies.
func (m *FIFO) Bytes() int64 { return m.bytes }

// Bookmark is a chunk of a FIFO, for a reader that lets go of the lock. The zero value is the front.
type Bookmark struct {
	chunk *chunk

	// number is the chunk's serial number. The chunk is in the queue as long as FIFO.released does
	// not exceed it.
	number uint64
}

// Resume returns where a reader continues after it has let go of the lock: at b, or at the front if
// b was consumed meanwhile.
func (m *FIFO) Resume(b Bookmark) Bookmark {
	if b.chunk == nil || b.number < m.released {
		return Bookmark{m.head, m.released}
	}
	return b
}

// AtEnd reports whether a bookmark from Resume or Next is beyond the last message.
func (b Bookmark) AtEnd() bool { return b.chunk == nil }

// Messages returns the waiting messages of the bookmark's chunk. They are valid until the queue changes.
func (b Bookmark) Messages() []message.Message {
	return b.chunk.block.messages[b.chunk.read:b.chunk.filled]
}

// Next returns the bookmark of the following chunk.
func (b Bookmark) Next() Bookmark { return Bookmark{b.chunk.next, b.number + 1} }

// TakeAll empties the queue at once, and returns what it was.
func (m *FIFO) TakeAll() FIFO {
	all := *m
	maxChunks := uint64(all.count) // counting them all as released sends readers with a bookmark back to the front
	*m = FIFO{released: all.released + maxChunks}
	return all
}

// chunk is one queue's view of a block.
type chunk struct {
	next  *chunk
	block *Block

	// read and filled bound the waiting messages, which are block.messages[read:filled].
	read, filled int

	// shared is set if other queues read the same block, which then must not be written.
	shared bool
}

// Block holds 64 messages: 3 KB, so that the many queues with a message or two stay small.
//
// A batch for several channels is stored once, in blocks that all of them read; a channel adds no
// more than a chunk for each block, and the last one to have read a block returns it to the pool.
//
// This replaces a copy for each channel, of 48 bytes a message, most of whose cost is memory that is
// touched for the first time where channels are not read at once. MPUB of 200 to 8 channels took 4.0
// us of CPU a message and takes 1.9, as to one channel, and half the memory (nsqmesh bench fanout;
// BenchmarkTopicPut has the part without a network).
type Block struct {
	messages [64]message.Message

	// Only shared blocks use the fields below.

	// holders counts the queues that still have to read the block.
	holders atomic.Int32

	// used counts its messages, which the last holder clears.
	used int

	// next is the following block of the same batch, or nil.
	next *Block
}

// MinSharedBatch is the smallest batch that is shared. Smaller ones would leave most of their blocks
// empty. With a higher limit, more batches are copied for each channel.
const MinSharedBatch = 16

var (
	// A chunk of its own block comes with it, in one allocation.
	chunks = sync.Pool{New: func() any {
		c := new(struct {
			chunk
			own Block
		})
		c.block = &c.own
		return &c.chunk
	}}
	sharedBlocks = sync.Pool{New: func() any { return new(Block) }}
	sharedChunks = sync.Pool{New: func() any { return new(chunk) }}
)

// Share copies a batch into blocks for a number of queues and returns the first. It returns nil
// where that does not pay.
func Share(batch []message.Message, queues int) *Block {
	if len(batch) < MinSharedBatch {
		return nil
	}
	var first *Block
	for at := &first; len(batch) > 0; {
		b := sharedBlocks.Get().(*Block)
		b.holders.Store(int32(queues))
		b.used = copy(b.messages[:], batch)
		batch = batch[b.used:]
		*at, at = b, &b.next
	}
	return first
}

// release drops one queue's reference to a shared block. The last one returns the block to its pool.
func (b *Block) release() {
	if b.holders.Add(-1) == 0 {
		clear(b.messages[:b.used])
		b.used, b.next = 0, nil
		sharedBlocks.Put(b)
	}
}

// ReleaseAll releases this block and those that follow.
func (b *Block) ReleaseAll() {
	for b != nil {
		next := b.next // read first: once released, b may be reused
		b.release()
		b = next
	}
}

// Push appends a batch. With a nil shared, it copies the messages into blocks of its own. Otherwise
// shared is a chain of blocks that several channels read, and that begins with the same messages:
// the queue then links to those blocks, and releases the ones beyond the batch.
func (m *FIFO) Push(batch []message.Message, shared *Block) {
	m.count += len(batch)
	for i := range batch {
		m.bytes += int64(len(batch[i].Body))
	}
	for len(batch) > 0 {
		c := m.tail
		switch {
		case shared != nil:
			c = sharedChunks.Get().(*chunk)
			c.block, c.shared = shared, true
			shared = shared.next
		case c == nil || c.shared || c.filled == len(c.block.messages):
			c = chunks.Get().(*chunk)
		}
		if m.tail == nil {
			m.head = c
		} else if m.tail != c {
			m.tail.next = c
		}
		m.tail = c
		n := min(len(batch), len(c.block.messages)-c.filled)
		if !c.shared {
			copy(c.block.messages[c.filled:], batch)
		}
		c.filled += n
		batch = batch[n:]
	}
	shared.ReleaseAll()
}

// PushFront puts back a batch that was taken, and sends readers with a bookmark back to the front.
func (m *FIFO) PushFront(batch []message.Message) {
	m.released += uint64(m.count) // as in TakeAll
	m.Prepend(batch)
}

// Prepend is like PushFront, but lets readers go on, so that frequent calls cannot starve a search.
func (m *FIFO) Prepend(batch []message.Message) {
	later := *m
	*m = FIFO{released: later.released}
	m.Push(batch, nil)
	if m.tail == nil {
		m.head = later.head
	} else {
		m.tail.next = later.head
	}
	if later.tail != nil {
		m.tail = later.tail
	}
	m.count, m.bytes = m.count+later.count, m.bytes+later.bytes
}

// Take moves up to n messages from the front to the end of into, and no more than maxBytes of
// bodies, except for a first message that is larger alone.
func (m *FIFO) Take(into []message.Message, n, maxBytes int) []message.Message {
	space := maxBytes
	for n = min(n, m.count); n > 0; {
		c := m.head
		from := c.read
		for c.read < c.filled && n > 0 {
			size := len(c.block.messages[c.read].Body)
			if size > space && space < maxBytes { // it does not fit, and is not the first
				n = 0
				break
			}
			space -= size
			c.read++
			n--
		}
		into = append(into, c.block.messages[from:c.read]...)
		m.remove(from)
	}
	m.bytes -= int64(maxBytes - space)
	return into
}

// remove discards the messages that were just read from the first chunk, starting at index from, and
// recycles the chunk once it is fully read. A shared block keeps its messages for the other queues.
// The caller updates m.bytes.
func (m *FIFO) remove(from int) {
	c := m.head
	m.count -= c.read - from
	if !c.shared {
		clear(c.block.messages[from:c.read])
	}
	if c.read < c.filled {
		return
	}
	m.head, m.released = c.next, m.released+1
	if m.head == nil {
		m.tail = nil
	}
	if !c.shared {
		c.next, c.read, c.filled = nil, 0, 0
		chunks.Put(c)
		return
	}
	c.block.release()
	*c = chunk{}
	sharedChunks.Put(c)
}

// Drop removes up to n messages from the front.
func (m *FIFO) Drop(n int) {
	for n = min(n, m.count); n > 0; {
		c := m.head
		from := c.read
		c.read += min(n, c.filled-from)
		for i := from; i < c.read; i++ {
			m.bytes -= int64(len(c.block.messages[i].Body))
		}
		n -= c.read - from
		m.remove(from)
	}
}

// Extract removes the first n messages that are wanted, and returns them.
func (m *FIFO) Extract(n int, wants Filter) (taken []message.Message) {
	if wants == nil {
		return m.Take(nil, n, math.MaxInt)
	}
	var gaps []int // for each wanted message, how many others lie between it and the previous one
	gap, skipped := 0, 0
	for one := range m.All {
		if len(taken) == n {
			break
		}
		if wants(one) {
			taken, gaps = append(taken, *one), append(gaps, gap)
			skipped, gap = skipped+gap, 0
		} else {
			gap++
		}
	}
	kept := make([]message.Message, 0, skipped) // only the front can be removed, so these are put back
	for _, gap := range gaps {
		kept = m.Take(kept, gap, math.MaxInt)
		m.Drop(1)
	}
	if skipped > 0 {
		m.PushFront(kept)
	}
	return taken
}

// All yields pointers to the messages, in order.
func (m *FIFO) All(yield func(*message.Message) bool) {
	for c := m.head; c != nil; c = c.next {
		for i := c.read; i < c.filled; i++ {
			if !yield(&c.block.messages[i]) {
				return
			}
		}
	}
}

// Oldest returns when the first message was published; 0 if there is none.
func (m *FIFO) Oldest() int64 {
	if m.head == nil {
		return 0
	}
	return m.head.block.messages[m.head.read].Timestamp
}

// Filter is a test for messages. Nil passes all.
type Filter func(*message.Message) bool

// Passes reports whether m passes the test.
func (f Filter) Passes(m *message.Message) bool { return f == nil || f(m) }

// And returns a filter that needs both tests to pass. other must not be nil.
func (f Filter) And(other Filter) Filter {
	if f == nil {
		return other
	}
	return func(m *message.Message) bool { return f(m) && other(m) }
}

// Split copies the wanted messages of a batch, and the others, to two new slices.
func Split(batch []message.Message, wants func(*message.Message) bool) (wanted, rest []message.Message) {
	for i := range batch {
		if wants(&batch[i]) {
			wanted = append(wanted, batch[i])
		} else {
			rest = append(rest, batch[i])
		}
	}
	return wanted, rest
}
