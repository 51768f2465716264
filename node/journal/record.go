package journal

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// An entry of the log is its format and then records: a kind, the length of the rest, and the rest. Numbers are varints.
// A release that does not know a format or a kind must not skip it, or it would deliver the wrong messages.
const entryFormat = 1

const (
	kindNumber        = 'n' // topic, number of its last message before the entry
	kindPublish       = 'p' // topic, messages
	kindCursor        = 'c' // topic, channel, changes of a cursor; if they are complete, its creation stamp
	kindRemoveChannel = 'r' // topic, channel
	kindOpen          = 'o' // topic, whether its messages go to the channels, number of the last that did
	kindDropWaiting   = 'w' // topic, number of the last dropped message
	kindRemoveTopic   = 'x' // topic
	kindRetain        = 'k' // topic, whether finished messages stay, number of the first that does, facts
)

var errFormat = errors.New("the journal has records that this release does not know: use a later release")

var errDamaged = errors.New("record of the journal is damaged")

// appendRecord appends a record whose content write appends.
func appendRecord(b []byte, kind byte, write func([]byte) []byte) []byte {
	b = append(b, kind, 0, 0, 0, 0)
	start := len(b)
	b = write(b)
	binary.LittleEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b
}

// forEachRecord calls apply for each record of an entry.
func forEachRecord(entry []byte, apply func(kind byte, r *reader) error) error {
	if len(entry) == 0 {
		return nil
	}
	if entry[0] != entryFormat {
		return errFormat
	}
	for b := entry[1:]; len(b) > 0; {
		if len(b) < 5 {
			return errDamaged
		}
		n := binary.LittleEndian.Uint32(b[1:])
		if uint64(n) > uint64(len(b)-5) {
			return errDamaged
		}
		r := newReader(b[5 : 5+n])
		if err := apply(b[0], r); err != nil {
			return err
		}
		if r.Bad {
			return errDamaged
		}
		b = b[5+n:]
	}
	return nil
}

// appendMessages appends a batch. Ids and timestamps are stored as differences, which take a byte or two each.
func appendMessages(b []byte, batch []message.Message) []byte {
	b = binary.AppendUvarint(b, uint64(len(batch)))
	var last message.Message
	for i := range batch {
		m := &batch[i]
		b = append(appendMessageHead(b, m, &last), m.Body...)
		last = *m
	}
	return b
}

// appendMessageHead appends all of a message that comes before its body.
func appendMessageHead(b []byte, m, last *message.Message) []byte {
	b = binary.AppendVarint(b, int64(m.ID-last.ID))
	b = binary.AppendVarint(b, m.Timestamp-last.Timestamp)
	b = binary.AppendVarint(b, m.Due)
	b = binary.AppendUvarint(b, uint64(m.Attempts))
	return binary.AppendUvarint(b, uint64(len(m.Body)))
}

// encodedSize returns how many bytes appendMessages appends for the messages of a batch.
func encodedSize(batch []message.Message) (size int) {
	var head []byte
	last := &message.Message{}
	for i := range batch {
		head = appendMessageHead(head[:0], &batch[i], last)
		last = &batch[i]
		size += len(head) + len(last.Body)
	}
	return size
}

// reader extends message.Reader with the types that only journals use.
type reader struct{ message.Reader }

func newReader(b []byte) *reader { return &reader{message.Reader{Rest: b}} }

// int reads what binary.AppendVarint appends.
func (r *reader) int() int64 {
	v := r.Uint()
	return int64(v>>1) ^ -int64(v&1)
}

// count reads the length of a list whose elements take at least size bytes each.
func (r *reader) count(size int) int {
	n := r.Uint()
	if n > uint64(len(r.Rest)/size) {
		r.Rest, r.Bad = nil, true
		return 0
	}
	return int(n)
}

func (r *reader) string() string { return string(r.Bytes(r.Uint())) }

func (r *reader) bool() bool { return r.Uint() != 0 }

// messages reads a batch. Each body is a copy, so that one message in flight does not keep the others in memory.
func (r *reader) messages() []message.Message {
	batch := make([]message.Message, r.count(5))
	var last message.Message
	for i := range batch {
		m := &batch[i]
		m.ID = last.ID + message.ID(r.int())
		m.Timestamp = last.Timestamp + r.int()
		m.Due = r.int()
		attempts := r.Uint()
		r.Bad = r.Bad || attempts > math.MaxUint16
		m.Attempts = uint16(attempts)
		m.Body = r.string()
		last = *m
	}
	if r.Bad {
		return nil
	}
	return batch
}
