package node

import (
	"encoding/binary"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// transferBatch is a batch for another node. It has a version, the names, the number of messages, and each with id, time of
// publishing, attempts, nanoseconds until it is due, and body. Numbers are big endian, or varints where most are small.
// Deferred messages carry the remaining time, because clocks differ. The second version has two more bytes after the
// version: the safety, and whether the messages are history.
type transferBatch struct {
	topic, channel string // without a channel the messages are of the topic itself
	messages       []message.Message

	safety  policy.Safety // with which the other node must store them
	history bool          // they are finished, and only to be retained
}

// The versions of a batch. The first serves where it can, so that every release reads it.
const (
	batchVersion1 = 1
	batchVersion2 = 2
)

var errMalformedBatch = errors.New("malformed batch of messages")

func (b transferBatch) encode() []byte {
	size := 64 + len(b.topic) + len(b.channel)
	for i := range b.messages {
		size += 40 + len(b.messages[i].Body)
	}
	out := append(make([]byte, 0, size), batchVersion1)
	if b.history {
		out = append(out[:0], batchVersion2, byte(b.safety), 1)
	} else if b.safety > 0 {
		out = append(out[:0], batchVersion2, byte(b.safety), 0)
	}
	out = message.AppendText(message.AppendText(out, b.topic), b.channel)
	out = binary.AppendUvarint(out, uint64(len(b.messages)))
	now := time.Now().UnixNano()
	for i := range b.messages {
		m := &b.messages[i]
		out = binary.BigEndian.AppendUint64(out, uint64(m.ID))
		out = binary.BigEndian.AppendUint64(out, uint64(m.Timestamp))
		out = binary.BigEndian.AppendUint16(out, m.Attempts)
		out = binary.AppendUvarint(out, uint64(max(m.Due-now, 0)))
		out = message.AppendText(out, m.Body)
	}
	return out
}

func decodeBatch(encoded []byte) (b transferBatch, err error) {
	r := message.Reader{Rest: encoded}
	version := r.Uint()
	if version == batchVersion2 {
		b.safety, b.history = policy.Safety(r.Uint()), r.Uint() != 0
	}
	b.topic, b.channel = strings.Clone(r.Text()), strings.Clone(r.Text()) // they outlive the batch
	n := r.Uint()
	const head = 8 + 8 + 2
	if r.Bad || version != batchVersion1 && version != batchVersion2 || b.safety < 0 || n > uint64(len(r.Rest)/(head+2)) ||
		!names.ValidTopic(b.topic) || b.channel != "" && !names.ValidChannel(b.channel) {
		return b, errMalformedBatch
	}
	b.messages = make([]message.Message, n)
	now := time.Now().UnixNano()
	for i := range b.messages {
		fixed := r.Bytes(head)
		if r.Bad {
			break
		}
		m := &b.messages[i]
		m.ID, m.Timestamp = message.ID(binary.BigEndian.Uint64(fixed)), int64(binary.BigEndian.Uint64(fixed[8:]))
		m.Attempts = binary.BigEndian.Uint16(fixed[16:])
		if delay := r.Uint(); delay > 0 {
			m.Due = now + int64(min(delay, math.MaxInt64/2))
		}
		m.Body = r.Text()
	}
	if r.Bad || len(r.Rest) > 0 {
		return b, errMalformedBatch
	}
	return b, nil
}
