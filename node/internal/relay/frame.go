package relay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/bits"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A frame is a kind, the length of the rest, and the rest. Numbers are varints. A reader skips kinds that it does not know.
const (
	frameHello       = 'h' // id of the upstream, numbers of its channels
	frameSubscribe   = 's' // number for the channel, topic, channel, timeout in ms
	frameUnsubscribe = 'u' // number
	frameLoad        = 'l' // number, load of the channel's consumers
	framePull        = 'p' // number, messages, load
	frameAnswers     = 'a' // number of the frame, number for the channel, answers
	frameFailure     = 'f' // number, id of one of the next answers, id that its worker saw, worker, error, verdict if any
	frameOffer       = 'o' // number, the source node's need in ns
	frameProcesses   = 'w' // number, processes of the source node's consumers; they hold for the following offers
	frameProgress    = 'g' // number, process, time that it took in ns; in both directions
	frameDurable     = 'd' // number: the next messages are from a journal, whose next leader may ask for their answers
	frameSuspect     = 'i' // number, id of one of the next messages: its consumer must get it alone
	frameMessages    = 'm' // number, whether there are more, records
	frameReclaimed   = 'b' // number, then id, timestamp and attempt of each delivery that an operator has taken back
	frameReceived    = 'r' // number of a frame of answers
	frameConfirm     = 'c' // 0: somebody waits for the confirmation of the answers so far
	frameEnd         = 'e' // number: the channel was deleted, or cannot be had
)

var errFrame = errors.New("frame of another node is damaged")

// frame holds the content of a received frame and the read position in it.
type frame struct {
	message.Reader

	// memory is the pooled buffer that holds the content, to be recycled when nothing points into it
	// any more. It is nil if the frame has its own allocation.
	memory *[]byte
}

// Large frames take their memory from pools, one for each power of two. Clearing and collecting new memory was a quarter of the cost of a
// relayed message.
const smallFrame = 8 << 10

var pools [32]sync.Pool

// newFrame returns a frame to read size bytes into. Unless it is small or huge, its buffer comes from a pool.
func newFrame(size int) *frame {
	f := &frame{}
	if size <= smallFrame || size > 2*pullBytes {
		f.Rest = make([]byte, size)
		return f
	}
	power := bits.Len(uint(size - 1))
	if f.memory, _ = pools[power].Get().(*[]byte); f.memory == nil {
		f.memory = new(make([]byte, 1<<power))
	}
	f.Rest = (*f.memory)[:size]
	return f
}

// recycle returns the memory of a frame that is no longer read to its pool.
func recycle(memory *[]byte) {
	if memory != nil {
		invariants.Poison(*memory)
		pools[bits.Len(uint(len(*memory)-1))].Put(memory)
	}
}

// appendLoad encodes how busy a channel's consumers are, for the node from which they get messages.
func appendLoad(b []byte, l queue.Load) []byte {
	healthy := 0
	if l.Healthy {
		healthy = 1
	}
	for _, n := range [...]int64{int64(l.Room), int64(l.Consumers), int64(l.Free), int64(l.Ahead), int64(l.Pace), int64(l.Delay), int64(healthy)} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	if l.OnlySiblings { // the last field is optional
		b = append(b, 1)
	}
	return b
}

// readLoad decodes a load. It caps the numbers, so that no wait that is computed from them overflows.
func readLoad(r *message.Reader) queue.Load {
	count := func() int { return int(min(r.Uint(), 1<<20)) }
	duration := func() time.Duration { return time.Duration(min(r.Uint(), uint64(15*time.Minute))) }
	l := queue.Load{Room: count(), Consumers: count(), Free: count(), Ahead: count(), Pace: duration(), Delay: duration(), Healthy: r.Uint() != 0}
	l.OnlySiblings = len(r.Rest) > 0 && r.Uint() != 0
	return l
}

// failure says which worker has failed a relayed message, and why.
type failure struct {
	// channel is the number of the subscription through which the message came.
	channel uint64

	id  message.ID
	why queue.Failure
}

func (f *failure) append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, f.channel), uint64(f.id)), uint64(f.why.ID))
	b = message.AppendText(message.AppendText(b, f.why.Worker), f.why.Error)
	if o := f.why.Outcome; o.IsVerdict() || o == queue.Reclaimed || o == queue.CutOff || o == queue.Dropped {
		b = append(b, byte(f.why.Outcome))
	}
	return b
}

// readFailure decodes what follows the number in a frameFailure. The texts share the frame's memory.
func readFailure(r *message.Reader) (message.ID, queue.Failure) {
	id, why := message.ID(r.Uint()), queue.Failure{ID: message.ID(r.Uint()), Worker: r.Text(), Error: r.Text()}
	if len(r.Rest) > 0 {
		why.Outcome = queue.Outcome(r.Bytes(1)[0])
	}
	return id, why
}

func appendDeliveries(number uint64, all []queue.Delivery) func([]byte) []byte {
	return func(b []byte) []byte {
		b = binary.AppendUvarint(b, number)
		for _, d := range all {
			b = binary.AppendUvarint(b, uint64(d.ID))
			b = binary.AppendUvarint(b, uint64(d.Published))
			b = binary.AppendUvarint(b, uint64(d.Attempt))
		}
		return b
	}
}

// readDeliveries decodes what follows the number in a frameReclaimed.
func readDeliveries(r *message.Reader) (all []queue.Delivery) {
	for len(r.Rest) > 0 && !r.Bad {
		all = append(all, queue.Delivery{ID: message.ID(r.Uint()), Published: int64(r.Uint()), Attempt: uint16(r.Uint())})
	}
	return all
}

// An answer is an id, an outcome and a delay. Most differ from the one before only in the lowest bits of the id, which are their
// first byte. Copying and comparing the other ten takes a fraction of the time of varints (BenchmarkAnswers).
const (
	lowBits   = 0x7f
	continued = 0x80 // more bytes of a varint follow
)

// appendAnswers encodes each answer as a varint id, an outcome byte and a varint delay. The first byte holds the low 7
// bits of the id. If only those differ from the last answer, the other bytes are copied, which is faster.
func appendAnswers(b []byte, answers []queue.Answer) []byte {
	var last *queue.Answer
	var tail []byte // the bytes of the last answer but its first
	for i := range answers {
		a := &answers[i]
		hasHighBits := a.ID > lowBits
		sameHighBits := last != nil && hasHighBits && a.ID|lowBits == last.ID|lowBits
		if sameHighBits && a.Outcome == last.Outcome && a.Delay == last.Delay {
			b = append(append(b, byte(a.ID)|continued), tail...)
			continue
		}
		start := len(b)
		b = binary.AppendUvarint(append(binary.AppendUvarint(b, uint64(a.ID)), byte(a.Outcome)), uint64(a.Delay))
		last, tail = a, b[start+1:]
	}
	return b
}

// answerRun is a series of answers with the same outcome, in the form that a subscription takes.
type answerRun struct {
	outcome queue.Outcome
	ids     []message.ID

	// delays has the delay of each of ids.
	delays []time.Duration
}

// read decodes the next answers that have the same outcome into a, and reports whether there were any.
func (a *answerRun) read(r *message.Reader) bool {
	b, ids, delays := r.Rest, a.ids[:0], a.delays[:0]
	for len(b) > 0 {
		id, idSize := binary.Uvarint(b)
		if idSize <= 0 || idSize == len(b) {
			break
		}
		outcome := queue.Outcome(b[idSize])
		delay, delaySize := binary.Uvarint(b[idSize+1:])
		if delaySize <= 0 || (len(ids) > 0 && outcome != a.outcome) {
			break
		}
		tail := b[1 : idSize+1+delaySize]
		a.outcome, b = outcome, b[idSize+1+delaySize:]
		ids, delays = append(ids, message.ID(id)), append(delays, time.Duration(delay))
		// Fast path: answers that repeat all bytes but the first differ only in the low 7 bits of their varint id.
		for idSize > 1 && len(b) > 0 && b[0] >= continued && bytes.HasPrefix(b[1:], tail) {
			nextID := id&^lowBits | uint64(b[0]&lowBits)
			ids, delays = append(ids, message.ID(nextID)), append(delays, time.Duration(delay))
			b = b[1+len(tail):]
		}
	}
	r.Rest, a.ids, a.delays = b, ids, delays
	r.Bad = r.Bad || (len(ids) == 0 && len(b) > 0)
	return len(ids) > 0
}
