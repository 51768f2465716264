package transfer

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Batch holds messages for another node. It has a version, the names, the number of messages, and each with id, time of
// publishing, attempts, nanoseconds until it is due, and body. Numbers are big endian, or varints where most are small.
// Deferred messages carry the remaining time, because clocks differ. The second version has two more bytes after the
// version: the safety, and whether the messages are history, or come from a drain or a stop.
type Batch struct {
	Topic string

	// Channel is the only channel that gets the messages. If it is empty, they are for the topic itself.
	Channel string

	Messages []message.Message

	// Safety is how safely the other node must store the messages. 0 allows memory.
	Safety policy.Safety

	// History is set if the messages are finished, and are only to be retained.
	History bool

	// Drained is set if a drain has taken the messages from a queue of the sending node.
	Drained bool

	// Diverted is set if the sending node forwards the messages only because it stops.
	Diverted bool

	// Epoch is the producer's epoch, by which the home rejects commands that the producer has given
	// up. It is zero unless the topic has replace or unique.
	Epoch fence.Epoch

	// HasLetters is set by the receiver if origins of dead letters came with the batch.
	HasLetters bool

	// FromPermanent is set by the receiver if it knows that a drained batch does not come from a sidecar.
	FromPermanent bool
}

// The versions of a batch. The first is for messages that need no safety.
const (
	batchVersion1 = 1
	batchVersion2 = 2
)

// What the messages of a batch of the second version are.
const (
	ordinaryMessages = iota
	historyMessages
	drainedMessages
	divertedMessages
)

var errMalformedBatch = errors.New("malformed batch of messages")

// appendTo encodes the batch for another node. Deferred messages carry their remaining delay, because clocks differ.
func (b Batch) appendTo(out []byte, clock *message.Clock) []byte {
	const batchOverhead, messageOverhead = 64, 40 // upper bounds, so that one allocation is enough
	size := batchOverhead + len(b.Topic) + len(b.Channel)
	for i := range b.Messages {
		size += messageOverhead + len(b.Messages[i].Body)
	}
	out = slices.Grow(out, size)
	switch {
	case b.History:
		out = append(out, batchVersion2, byte(b.Safety), historyMessages)
	case b.Drained:
		out = append(out, batchVersion2, byte(b.Safety), drainedMessages)
	case b.Diverted:
		out = append(out, batchVersion2, byte(b.Safety), divertedMessages)
	case b.Safety > 0:
		out = append(out, batchVersion2, byte(b.Safety), ordinaryMessages)
	default:
		out = append(out, batchVersion1)
	}
	out = message.AppendText(message.AppendText(out, b.Topic), b.Channel)
	out = binary.AppendUvarint(out, uint64(len(b.Messages)))
	now := clock.Now()
	for i := range b.Messages {
		m := &b.Messages[i]
		out = binary.BigEndian.AppendUint64(out, uint64(m.ID))
		out = binary.BigEndian.AppendUint64(out, uint64(m.Timestamp))
		out = binary.BigEndian.AppendUint16(out, m.Attempts)
		out = binary.AppendUvarint(out, uint64(m.TimeLeft(now)))
		out = message.AppendText(out, m.Body)
	}
	return out
}

// decodeBatch parses and validates what appendTo writes. It turns remaining delays into due times on this node's clock.
func decodeBatch(encoded []byte, clock *message.Clock) (b Batch, err error) {
	r := message.Reader{Rest: encoded}
	version := r.Uint()
	if version == batchVersion2 {
		b.Safety = policy.Safety(r.Uint())
		what := r.Uint()
		b.History, b.Drained, b.Diverted = what == historyMessages, what == drainedMessages, what == divertedMessages
	}
	b.Topic, b.Channel = strings.Clone(r.Text()), strings.Clone(r.Text()) // they outlive the batch
	n := r.Uint()
	const head = 8 + 8 + 2      // id, timestamp, attempts
	const minMessage = head + 2 // the delay and the length of the body take at least a byte each
	knownVersion := version == batchVersion1 || version == batchVersion2
	if r.Bad || !knownVersion || b.Safety < 0 || n > uint64(len(r.Rest)/minMessage) ||
		!names.ValidTopic(b.Topic) || (b.Channel != "" && !names.ValidChannel(b.Channel)) {
		return b, errMalformedBatch
	}
	b.Messages = make([]message.Message, n)
	now := clock.Now()
	for i := range b.Messages {
		fixed := r.Bytes(head)
		if r.Bad {
			break
		}
		m := &b.Messages[i]
		m.ID, m.Timestamp = message.ID(binary.BigEndian.Uint64(fixed)), int64(binary.BigEndian.Uint64(fixed[8:]))
		m.Attempts = binary.BigEndian.Uint16(fixed[16:])
		if delay := r.Uint(); delay > 0 {
			// The cap keeps now+delay from overflowing.
			m.SetTimeLeft(int64(min(delay, math.MaxInt64/2)), now)
		}
		m.Body = r.Text()
	}
	if r.Bad || len(r.Rest) > 0 {
		return b, errMalformedBatch
	}
	return b, nil
}

// An envelope has envelopeMark in the place of a version, the origins of the dead letters among the messages, and the batch.
// It is answered with an Outcome. epochMark and the epoch of the batch may precede it.
const (
	envelopeMark = 3
	epochMark    = 4
)

// appendEnvelope encodes a batch for another node, preceded by where the dead letters in it came from.
func appendEnvelope(out []byte, b Batch, letters []queue.Letter, clock *message.Clock) []byte {
	if b.Epoch != (fence.Epoch{}) {
		out = b.Epoch.Append(append(out, epochMark))
	}
	out = message.AppendText(append(out, envelopeMark), string(queue.FormatLetters(letters)))
	return b.appendTo(out, clock)
}

// decodeEnvelope decodes a batch from another node and the sources of its dead letters.
func decodeEnvelope(frame []byte, clock *message.Clock) (b Batch, letters []queue.Letter, err error) {
	var epoch fence.Epoch
	if len(frame) > 0 && frame[0] == epochMark {
		var whole bool
		if epoch, frame, whole = fence.CutEpoch(frame[1:]); !whole {
			return b, nil, errMalformedBatch
		}
	}
	r := message.Reader{Rest: frame}
	mark, lines := r.Uint(), r.Text()
	if r.Bad || mark != envelopeMark {
		return b, nil, errMalformedBatch
	}
	b, err = decodeBatch(r.Rest, clock)
	b.Epoch = epoch
	return b, queue.ParseLetters([]byte(lines)), err
}
