package nsqd

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// maxBatches is how many topics of one connection may share a write. Each may need a goroutine. A
// lower limit makes a publisher to many topics wait for more writes.
const maxBatches = 1024

// batch holds the gathered publishes to one topic.
type batch struct {
	to       *destination
	messages []message.Message

	// ends has, for each command, the index in messages behind its last message.
	ends []int

	// borrowedBytes is scratch space in which copyBodies adds up the bodies to copy, so that it can
	// allocate once. It is 0 at other times.
	borrowedBytes int

	// bodies is the allocation to which copyBodies has last copied bodies from the read buffer.
	bodies strings.Builder

	// planned, stored and answered count the batch's commands from the first: those that are to be
	// stored by the end of the current write, those that are stored, and those whose answer is
	// queued.
	planned  int
	stored   int
	answered int

	// forwarded is set if this node cannot store the topic now, so that the batch will probably go to
	// another node.
	forwarded bool

	// err is why the first command that is not stored has failed, or nil.
	err error
}

// command is a gathered publish.
type command struct {
	batch *batch
	kind  kind
}

// borrowed is the body of a gathered message in the read buffer.
type borrowed struct {
	batch *batch

	// message is the index in batch.messages of the message that still lacks this body.
	message int

	body []byte
}

// addBorrowed adds a message whose body is still in the read buffer. copyBodies fills it in later.
func (w *work) addBorrowed(b *batch, m message.Message, body []byte) {
	w.borrowed = append(w.borrowed, borrowed{b, len(b.messages), body})
	b.messages = append(b.messages, m)
}

// copyBodies moves the bodies out of the read buffer. Those of a topic share one allocation, which the backlog of another cannot keep alive.
func (w *work) copyBodies() {
	for i := range w.borrowed {
		w.borrowed[i].batch.borrowedBytes += len(w.borrowed[i].body)
	}
	for i := range w.borrowed {
		one := &w.borrowed[i]
		b := one.batch
		if b.borrowedBytes > 0 { // the batch's first body allocates for all
			b.bodies.Reset()
			b.bodies.Grow(b.borrowedBytes)
			b.borrowedBytes = 0
		}
		start := b.bodies.Len()
		b.bodies.Write(one.body)
		b.messages[one.message].Body = b.bodies.String()[start:]
	}
	w.borrowed = w.borrowed[:0]
}

// batchFor returns the batch that collects a connection's pending publishes to one topic. It reuses earlier batches.
func (w *work) batchFor(to *destination) *batch {
	if to.batch == nil {
		if w.inUse == len(w.batches) {
			w.batches = append(w.batches, new(batch))
		}
		to.batch = w.batches[w.inUse]
		to.batch.to = to
		w.inUse++
	}
	return to.batch
}

// endCommand records where the messages of one publish end in a batch, so that each command can get its own answer.
func (w *work) endCommand(b *batch, k kind) {
	b.ends = append(b.ends, len(b.messages))
	w.commands = append(w.commands, command{b, k})
	w.kind = k
}

// mayGatherMore reports whether a publish of another topic or kind may join the pending ones, to
// share their durable write. It is false for a client that stops reading at the first error, which
// would repeat the publishes that were stored behind a failed one.
func (c *conn) mayGatherMore() bool {
	return c.work.isDurable() && c.work.inUse < maxBatches && c.negotiated.sharesWrites
}

// isDurable reports whether publishes are pending whose topic needs a journal, on this node or
// another. The first publish decides, because other topics may only join a durable one.
func (w *work) isDurable() bool {
	return len(w.commands) > 0 && w.commands[0].batch.to.topic.Safety() > 0
}

// dropPublishes forgets the gathered publishes, so that the pool holds no bodies and no unusually big batch.
func (w *work) dropPublishes() {
	for _, b := range w.batches[:w.inUse] {
		clear(b.messages)
		b.to.batch = nil
		*b = batch{messages: b.messages[:0], ends: b.ends[:0]}
		if cap(b.messages) > maxPooledMessages {
			*b = batch{}
		}
	}
	for _, u := range w.uploads {
		u.End()
	}
	w.inUse, w.commands, w.uploads = 0, w.commands[:0], nil
}

// between returns the messages of the commands in [first, end).
func (b *batch) between(first, end int) []message.Message {
	if first == 0 {
		return b.messages[:b.ends[end-1]]
	}
	return b.messages[b.ends[first-1]:b.ends[end-1]]
}
