package queue

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// waitingQueue holds messages that are ready to be delivered: memory first, then disk, in order. Once a message is on disk, later ones
// go there too, and they leave the disk only when memory is empty. A channel is such a queue with consumers; a topic has one for the
// time in which its messages cannot go to channels.
//
// Appending has two steps, so that no goroutine waits for the disk with a lock held: put under the lock returns the messages that
// do not fit into memory, and overflow writes those afterwards.
type waitingQueue struct {
	options       *Options
	unlockAndWake func() // unlocks mu after messages were added or removed, and wakes their readers

	trimmed atomic.Uint64 // messages that were dropped because the queue was full
	emptied atomic.Uint64 // messages that a user dropped

	moving sleep.Mutex // held while messages are moved elsewhere, skipped or all dropped; above mu, and above topicQueue.copying

	mu     sync.Mutex // guards what follows, and all else of the owner
	memory memoryQueue
	disk   *store         // nil for an ephemeral queue
	writes sync.WaitGroup // messages on their way to disk; rises under mu
	stored uint64         // messages that were ever put here, without those that came back
}

// put appends the messages of a publisher that fit into memory and returns the others, for overflow. If whole is set, the batch is not
// split: if the disk refuses it, no part of it is here. The batch may be stored in shared blocks as well. mu is held.
func (q *waitingQueue) put(batch []message.Message, shared *block, whole bool) (rest []message.Message) {
	n := 0
	if q.disk.Depth() == 0 {
		n = int(min(int64(len(batch)), max(q.options.MemQueueSize-int64(q.memory.count), 0)))
		if limit := q.options.MemQueueBytes; limit > 0 {
			size := q.memory.bytes
			for i := range n {
				if size += int64(len(batch[i].Body)); size > limit {
					n = i
					break
				}
			}
		}
	}
	if n < len(batch) && q.disk != nil {
		q.writes.Add(1)
		if whole {
			n = 0
		}
	}
	q.memory.push(batch[:n], shared)
	q.stored += uint64(n)
	return batch[n:]
}

// overflow writes the messages that put returned to disk. After an error some of them may be stored.
func (q *waitingQueue) overflow(rest []message.Message) error {
	err := q.disk.Put(rest)
	q.mu.Lock()
	q.writes.Done()
	if err == nil {
		q.stored += uint64(len(rest))
	}
	q.unlockAndWake() // consumers may have emptied memory meanwhile
	return err
}

// unlockWith appends messages that were here before, and unlocks. It loses none: if the disk refuses them, or the queue is ephemeral,
// they stay in memory beyond its limits.
func (q *waitingQueue) unlockWith(back []message.Message) {
	rest := back
	if q.disk == nil {
		q.memory.push(back, nil)
		rest = nil
	} else if len(back) > 0 {
		rest = q.put(back, nil, false)
		q.stored -= uint64(len(back) - len(rest))
	}
	q.unlockAndWake()
	if len(rest) == 0 {
		return
	}
	err := q.disk.Put(rest)
	q.mu.Lock()
	q.writes.Done()
	if err != nil {
		q.memory.push(rest, nil)
	}
	q.unlockAndWake()
}

// depth returns the number of messages in memory and on disk, where some may be deferred. mu is held.
func (q *waitingQueue) depth() int64 { return int64(q.memory.count) + q.disk.Depth() }

// oldest returns messages from the front, which stay there until remove is called. It returns none only if there are none.
func (q *waitingQueue) oldest() (batch []message.Message, remove func() error, err error) {
	for {
		q.mu.Lock()
		batch = q.memory.peek(transferMessages, transferBytes)
		q.mu.Unlock()
		if len(batch) > 0 {
			return batch, func() error {
				q.mu.Lock()
				q.memory.dropPeeked(batch)
				q.unlockAndWake()
				q.disk.finish(message.IDs(batch)...)
				return nil
			}, nil
		}
		if q.disk.Depth() == 0 {
			return nil, nil, nil
		}
		if batch, remove, err = q.disk.oldest(); err != nil || len(batch) > 0 {
			return batch, remove, err
		} // or they were on their way from disk to memory
	}
}

// empty drops all messages.
func (q *waitingQueue) empty() error {
	onDisk := q.disk.Depth()
	err := q.disk.Empty()
	q.emptied.Add(uint64(max(onDisk-q.disk.Depth(), 0)))
	q.mu.Lock()
	memory := q.memory
	q.emptied.Add(uint64(memory.count))
	q.memory = memoryQueue{}
	if q.disk.cursors() != nil { // a journal may have delivered some after it was emptied
		q.disk.finish(message.IDs(memory.peek(math.MaxInt, math.MaxInt))...)
	}
	q.unlockAndWake()
	memory.drop(math.MaxInt) // a long queue takes a while
	return err
}

// halt returns when no message is on its way to or from disk. The owner must have stopped calling put.
func (q *waitingQueue) halt() {
	q.writes.Wait()
	q.disk.Halt()
}

// close writes the messages in memory, and then more, to disk. It follows halt.
func (q *waitingQueue) close(more []message.Message) error {
	q.mu.Lock()
	rest := q.memory.take(nil, math.MaxInt, math.MaxInt)
	q.mu.Unlock()
	return q.disk.Close(append(rest, more...))
}

// remove drops all messages, with the files. It follows halt.
func (q *waitingQueue) remove() error {
	err := q.disk.Remove()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.memory.drop(math.MaxInt)
	return err
}

// memoryQueue is a first-in first-out queue of messages. They are stored by value in blocks that come from a pool and go back
// to it as they are read, so a queue in steady state allocates nothing and an empty one holds nothing. Its owner guards it.
type memoryQueue struct {
	head, tail *chunk // read at head.read, write at tail.filled; both nil when empty
	count      int
	bytes      int64 // of bodies
}

// chunk is one queue's view of a block.
type chunk struct {
	next         *chunk
	block        *block
	read, filled int
	shared       bool
}

// block holds 64 messages: 3 KB, so that the many queues with a message or two stay small.
//
// A batch for several channels is stored once, in blocks that all of them read; a channel adds no more than a chunk for each
// block, and the last one to have read a block returns it to the pool.
//
// This replaces a copy for each channel, of 48 bytes a message, most of whose cost is memory that is touched for the first
// time where channels are not read at once. MPUB of 200 to 8 channels took 4.0 us of CPU a message and takes 1.9, as to one
// channel, and half the memory (nsqmesh bench fanout; BenchmarkTopicPut has the part without a network).
type block struct {
	messages [64]message.Message

	// Only for shared blocks.
	holders atomic.Int32 // queues that still have to read from it
	used    int
	next    *block // of the same batch
}

// shareFrom is the smallest batch that is shared. Smaller ones would leave most of their blocks empty.
const shareFrom = 16

var (
	// A chunk of its own block comes with it, in one allocation.
	chunks = sync.Pool{New: func() any {
		c := new(struct {
			chunk
			own block
		})
		c.block = &c.own
		return &c.chunk
	}}
	sharedBlocks = sync.Pool{New: func() any { return new(block) }}
	sharedChunks = sync.Pool{New: func() any { return new(chunk) }}
)

// share copies a batch into blocks for a number of queues and returns the first. It returns nil where that does not pay.
func share(batch []message.Message, queues int) *block {
	if len(batch) < shareFrom {
		return nil
	}
	var first *block
	for at := &first; len(batch) > 0; {
		b := sharedBlocks.Get().(*block)
		b.holders.Store(int32(queues))
		b.used = copy(b.messages[:], batch)
		batch = batch[b.used:]
		*at, at = b, &b.next
	}
	return first
}

// release gives up one queue's hold on the block.
func (b *block) release() {
	if b.holders.Add(-1) == 0 {
		clear(b.messages[:b.used])
		b.used, b.next = 0, nil
		sharedBlocks.Put(b)
	}
}

// releaseAll releases this block and those that follow.
func (b *block) releaseAll() {
	for b != nil {
		next := b.next // read first: once released, b may be reused
		b.release()
		b = next
	}
}

// push appends a batch. If the batch is the beginning of shared blocks, the queue refers to those instead of copying it, and
// releases what it does not need of them.
func (m *memoryQueue) push(batch []message.Message, shared *block) {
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
	if shared != nil {
		shared.releaseAll()
	}
}

// pushFront puts back a batch that was taken.
func (m *memoryQueue) pushFront(batch []message.Message) {
	later := *m
	*m = memoryQueue{}
	m.push(batch, nil)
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

// take moves up to n messages from the front to the end of into, and no more than maxBytes of bodies, except for a first
// message that is larger alone.
func (m *memoryQueue) take(into []message.Message, n, maxBytes int) []message.Message {
	space := maxBytes
	for n = min(n, m.count); n > 0; {
		c := m.head
		from := c.read
		for c.read < c.filled && n > 0 {
			size := len(c.block.messages[c.read].Body)
			if size > space && space < maxBytes {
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

// remove discards the messages of the first chunk that were read since from, unless other queues still need them, and returns a fully
// read chunk to its pool. The caller counts the bytes.
func (m *memoryQueue) remove(from int) {
	c := m.head
	m.count -= c.read - from
	if !c.shared {
		clear(c.block.messages[from:c.read])
	}
	if c.read < c.filled {
		return
	}
	m.head = c.next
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

// drop removes up to n messages from the front.
func (m *memoryQueue) drop(n int) {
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

// extract removes the messages that are wanted, and returns them.
func (m *memoryQueue) extract(wants func(*message.Message) bool) []message.Message {
	wanted, rest := split(m.take(nil, math.MaxInt, math.MaxInt), wants)
	m.push(rest, nil)
	return wanted
}

func split(batch []message.Message, wants func(*message.Message) bool) (wanted, rest []message.Message) {
	for i := range batch {
		if wants(&batch[i]) {
			wanted = append(wanted, batch[i])
		} else {
			rest = append(rest, batch[i])
		}
	}
	return wanted, rest
}

// all yields the messages in order, where they are.
func (m *memoryQueue) all(yield func(*message.Message) bool) {
	for c := m.head; c != nil; c = c.next {
		for i := c.read; i < c.filled; i++ {
			if !yield(&c.block.messages[i]) {
				return
			}
		}
	}
}

// contains reports whether a message is there.
func (m *memoryQueue) contains(id message.ID) bool {
	for one := range m.all {
		if one.ID == id {
			return true
		}
	}
	return false
}

// oldest returns when the first message was published; 0 if there is none.
func (m *memoryQueue) oldest() int64 {
	if m.head == nil {
		return 0
	}
	return m.head.block.messages[m.head.read].Timestamp
}

// peek returns copies of up to n messages at the front, and no more than maxBytes of bodies except for a first one that is
// larger alone.
func (m *memoryQueue) peek(n, maxBytes int) (batch []message.Message) {
	for one := range m.all {
		maxBytes -= len(one.Body)
		if len(batch) > 0 && maxBytes < 0 || len(batch) == n {
			break
		}
		batch = append(batch, *one)
	}
	return batch
}

// dropPeeked removes the messages of a batch from peek that are still at the front.
func (m *memoryQueue) dropPeeked(batch []message.Message) {
	n, front := 0, m.peek(len(batch), math.MaxInt)
	for n < len(front) && front[n].ID == batch[n].ID {
		n++
	}
	m.drop(n)
}
