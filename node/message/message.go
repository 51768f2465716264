// Package message defines a message, its id, and the record format in which stock nsqd stores it on disk and sends it to consumers.
//
// This package is a part of the program and may change.
package message

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"sync/atomic"
	"unsafe"
)

// Message is a queued message. It is copied by value; the body is immutable, and all channels of a topic and all messages of a batch share
// one allocation for it.
type Message struct {
	ID ID

	// Timestamp is when the message was published, in ns since the Unix epoch, by the clock of the
	// node that has accepted it.
	Timestamp int64

	// Due is the time before which the message must not be delivered, in ns since the Unix epoch. 0
	// is at once. In a channel's deferred heap it is on the monotonic clock instead. For a message
	// that was delivered, a journal may keep the delivery's timeout here, which is odd; see
	// MayBeInFlight.
	Due int64

	// Body is a string because it is shared and never changes; but see queue.Channel.Borrowed. It is
	// empty while a durable message waits without it; see DropBody.
	Body string

	// Attempts counts the deliveries so far on this channel.
	Attempts uint16

	// Origin says where the channel has the message from, and so who must learn how its delivery
	// ends.
	Origin Origin

	// Source holds one of three values, to keep Message small: a relayed message's tag, the size of a
	// dropped body, or the result of dedupe. Use RelayTag, BodySize and Repeat to read them.
	Source uint32
}

// Origin says where a channel got a message from.
type Origin uint16

const (
	FromTopic   Origin = iota // published or requeued on this node
	FromDisk                  // read back from disk; the counters by zone leave such a delivery out
	FromBacklog               // an ephemeral channel's copy of a message that still waits in its topic
	FromRelay                 // lent by another node, which counts it and applies its policy
	FromJournal               // and all higher values: a copy of a durable message; the channel numbers its journals
)

// Durable reports whether m is a copy of a message that a journal keeps.
func (m *Message) Durable() bool { return m.Origin >= FromJournal }

// StoredElsewhere reports whether a journal or another node stores m, and so must learn how its delivery ends.
func (m *Message) StoredElsewhere() bool { return m.Origin >= FromRelay }

// HeaderSize is how many bytes a record has before the body: timestamp, attempts and id.
const HeaderSize = 26

// AppendRecord appends a message as a stock nsqd stores and sends it: the header and the body.
func AppendRecord(b []byte, m *Message) []byte { return append(AppendHeader(b, m), m.Body...) }

// AppendHeader appends timestamp, attempts and id in hex.
func AppendHeader(b []byte, m *Message) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(m.Timestamp))
	b = binary.BigEndian.AppendUint16(b, m.Attempts)
	return m.ID.AppendHex(b)
}

// ParseRecord reads a message. The body is the record's own memory, so the record must not be written to any more.
func ParseRecord(r []byte) (Message, error) {
	if len(r) < HeaderSize {
		return Message{}, fmt.Errorf("record of %d bytes is too short for a message", len(r))
	}
	body := r[HeaderSize:]
	return Message{
		Timestamp: int64(binary.BigEndian.Uint64(r)),
		Attempts:  binary.BigEndian.Uint16(r[8:]),
		ID:        storedID(r[10:HeaderSize]),
		Body:      unsafe.String(unsafe.SliceData(body), len(body)),
	}, nil
}

// IDs returns the ids of a batch.
func IDs(batch []Message) []ID {
	ids := make([]ID, len(batch))
	for i := range batch {
		ids[i] = batch[i].ID
	}
	return ids
}

// Front returns the beginning of a batch: up to n messages with up to maxBytes of bodies, or the first message if that alone is larger.
// A body that was left in its journal counts too.
func Front(batch []Message, n, maxBytes int) []Message {
	batch = batch[:min(n, len(batch))]
	for i := range batch {
		if maxBytes -= batch[i].BodySize(); maxBytes < 0 && i > 0 {
			return batch[:i]
		}
	}
	return batch
}

// ByAge orders messages by the time of their publishing.
func ByAge(a, b Message) int {
	return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(a.ID, b.ID))
}

// Earlier returns the earlier of two timestamps, and ignores one that is 0.
func Earlier(a, b int64) int64 {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}

// storedID parses an id. A malformed one is replaced by a hash of its bytes: a changed id is better than a lost message.
func storedID(b []byte) ID {
	if id, ok := ParseID(b); ok {
		return id
	}
	h := fnv.New64a()
	h.Write(b)
	return ID(h.Sum64())
}

// ID names a message. It is unique across the mesh and rises with time; on the wire it is 16 lower-case hex digits.
//
// From the top: 42 bits of time in units of 2^20 ns since idEpoch, 10 bits of node id, 12 bits of sequence.
type ID uint64

const (
	idEpoch      = 1288834974288 // in units of 2^20 ns since the Unix epoch
	unitShift    = 20
	sequenceBits = 12
	nodeBits     = 10
	idLength     = 16
)

// Hash returns a number whose lowest bits choose an id's place in a table. The ids of a batch rise by one and get neighbouring places, so
// that the processor can read ahead. The higher bits say where such a run begins; the multiplier is 2^64 divided by the golden ratio.
func (id ID) Hash() uint64 { return uint64(id>>sequenceBits)*0x9e3779b97f4a7c15>>32 + uint64(id) }

// IDSource gives out the ids of a node. One serves all topics, so an id names one message of the node and not one per
// topic. It never waits: when the sequence of a time unit is used up it goes on in the next unit, and when the clock is
// set back it goes on from where it was, so ids always rise.
type IDSource struct {
	// node is the node id, already shifted to its place in an ID.
	node atomic.Uint64

	// next is the lowest time unit and sequence that are still unused. They are one number, so that a
	// full sequence carries into the unit.
	next atomic.Uint64
}

// NewIDSource returns a source of ids that carry a node id, which must fit into 10 bits.
func NewIDSource(node int64) *IDSource {
	s := &IDSource{}
	s.node.Store(uint64(node) << sequenceBits)
	// The start value matters if the clock is before idEpoch, as on a host without a battery. It is random so that
	// each run of such a node uses other ids. No message has the id 0.
	const aboutOneYear = 1 << 35 // in time units
	s.next.Store(1 + rand.Uint64N(aboutOneYear<<sequenceBits))
	return s
}

// Number assigns rising ids to a non-empty batch, with one atomic exchange whatever its size. now is in ns since the Unix epoch.
func (s *IDSource) Number(batch []Message, now int64) {
	const sequence = 1<<sequenceBits - 1
	current := uint64(max(now>>unitShift-idEpoch, 0)) << sequenceBits
	next := s.next.Load()
	for !s.next.CompareAndSwap(next, max(next, current)+uint64(len(batch))) {
		next = s.next.Load()
	}
	node := ID(s.node.Load())
	for i := range batch {
		number := max(next, current) + uint64(i)
		batch[i].ID = ID(number&^sequence)<<nodeBits | node | ID(number&sequence) // time, node, sequence
	}
}

// SetNode changes the node id in new ids. It skips to the next time unit, because within one unit a lower node id would
// make new ids smaller than earlier ones.
func (s *IDSource) SetNode(node int64) {
	if shifted := uint64(node) << sequenceBits; s.node.Swap(shifted) == shifted {
		return
	}
	for {
		next := s.next.Load()
		if s.next.CompareAndSwap(next, (next>>sequenceBits+1)<<sequenceBits) {
			return
		}
	}
}

// Time returns when the message was published, in ns since the Unix epoch and up to a millisecond early.
func (id ID) Time() int64 { return (int64(id>>(sequenceBits+nodeBits)) + idEpoch) << unitShift }

// Node returns the node id in an id. The ids of one node rise even if its clock is set back.
func (id ID) Node() int { return int(id >> sequenceBits & (1<<nodeBits - 1)) }

// AppendHex appends the 16 hex digits of the id.
func (id ID) AppendHex(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, toHex(uint64(id>>32))), toHex(uint64(uint32(id))))
}

// ParseID reads 16 lower-case hex digits. Anything else was never given out by a node.
func ParseID(b []byte) (ID, bool) {
	if len(b) != idLength {
		return 0, false
	}
	first, second := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
	high, low := fromHex(first), fromHex(second)
	return ID(high<<32 | low), toHex(high) == first && toHex(low) == second
}

func (id ID) String() string { return string(id.AppendHex(make([]byte, 0, idLength))) }

// An id is written at every delivery and read at every FIN, so toHex and fromHex convert eight digits at once, one in each byte of
// a number. They replace tables, which took half as long again (BenchmarkParseID, BenchmarkAppendHex).
const eachByte = 0x0101010101010101

// toHex returns the eight ASCII hex digits of a 32-bit number, one in each byte. That is faster than a table.
func toHex(v uint64) uint64 {
	v = (v | v<<16) & 0x0000ffff0000ffff
	v = (v | v<<8) & 0x00ff00ff00ff00ff
	v = (v | v<<4) & (0xf * eachByte)
	letters := (v + 6*eachByte) >> 4 & eachByte // 1 in each byte that is 10 or more
	return v + '0'*eachByte + letters*('a'-'0'-10)
}

// fromHex undoes toHex. For bytes that are not hex digits, toHex of the result differs from the input.
func fromHex(digits uint64) uint64 {
	letters := digits >> 6 & eachByte
	v := (digits&(0xf*eachByte) + 9*letters) & (0xf * eachByte)
	v = (v | v>>4) & 0x00ff00ff00ff00ff
	v = (v | v>>8) & 0x0000ffff0000ffff
	return (v | v>>16) & 0xffffffff
}
