package backup

import (
	"encoding/binary"
	"errors"
	"math"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Record is a message, and what its topic still has to do with it.
type Record struct {
	ID message.ID

	// Timestamp is when the message was published, in Unix nanoseconds.
	Timestamp int64

	Body string

	// Progress holds the attempts and the due time with which the message was published or moved to
	// the topic.
	Progress

	// Waiting is set if the message is in the topic queue, so that all channels will get it.
	Waiting bool

	// Retained is set if the topic keeps the message for replay.
	Retained bool

	// Channels holds the message's state in each channel that has yet to finish it.
	Channels []Pending

	// Letter is nil unless the message is a dead letter whose origin is known.
	Letter *Letter

	// Source numbers the journal that the record was read from. A restore keeps a topic's records of
	// one source together and in order.
	Source uint32
}

// Progress holds how often a message was delivered, and the time in Unix nanoseconds before which it must not be. 0 is at once.
type Progress struct {
	Attempts uint16
	Due      int64
}

// Pending is a message's progress on a channel.
type Pending struct {
	Channel string
	Progress
}

// Letter says where a dead letter comes from.
type Letter struct {
	Topic, Channel string

	// Original is the id of the message that was given up, or 0 if that is unknown.
	Original message.ID

	// Attempts is how often that message had been delivered.
	Attempts uint16

	// Published and Died are when that message was published and given up, in Unix nanoseconds.
	Published, Died int64

	// TimedOut is set if its last delivery timed out. Otherwise it is restored as requeued.
	TimedOut bool
}

// Size returns about how many bytes the record takes.
func (r *Record) Size() int { return 32 + 16*len(r.Channels) + len(r.Body) }

// Batch holds records of one topic.
//
// In its encoded form numbers are unsigned varints, and a text follows its length:
//
//	batch    = topic, number of channels, channel..., record...
//	record   = flags, source, id, timestamp, progress, number of pending, pending..., [letter], body
//	progress = attempts, due
//	pending  = index of the channel, progress
//	letter   = topic, channel, original, attempts, published, died
type Batch struct {
	Topic   string
	Records []Record
}

// Voids reports whether a batch of a file cancels all earlier ones of its topic, because the backup has begun again.
func (b *Batch) Voids() bool { return len(b.Records) == 0 }

const (
	flagWaiting = 1 << iota
	flagRetained
	flagLetter
	flagTimedOut
	flagsEnd
)

// ErrMalformed means that bytes are not an encoded batch.
var ErrMalformed = errors.New("malformed batch of messages")

// Append appends the encoded batch to out.
func (b *Batch) Append(out []byte) []byte {
	var channels []byte
	index := map[string]uint64{}
	for i := range b.Records {
		for _, p := range b.Records[i].Channels {
			if _, known := index[p.Channel]; !known {
				index[p.Channel] = uint64(len(index))
				channels = message.AppendText(channels, p.Channel)
			}
		}
	}
	out = append(appendNumbers(message.AppendText(out, b.Topic), uint64(len(index))), channels...)
	for i := range b.Records {
		r := &b.Records[i]
		out = appendNumbers(out, r.flags(), uint64(r.Source), uint64(r.ID), uint64(r.Timestamp), uint64(r.Attempts), uint64(r.Due), uint64(len(r.Channels)))
		for _, p := range r.Channels {
			out = appendNumbers(out, index[p.Channel], uint64(p.Attempts), uint64(p.Due))
		}
		if l := r.Letter; l != nil {
			out = message.AppendText(message.AppendText(out, l.Topic), l.Channel)
			out = appendNumbers(out, uint64(l.Original), uint64(l.Attempts), uint64(l.Published), uint64(l.Died))
		}
		out = message.AppendText(out, r.Body)
	}
	return out
}

// flags returns the first number of the encoded record, with a bit for each of its boolean facts.
func (r *Record) flags() (flags uint64) {
	if r.Waiting {
		flags |= flagWaiting
	}
	if r.Retained {
		flags |= flagRetained
	}
	if r.Letter != nil {
		flags |= flagLetter
	}
	if r.Letter != nil && r.Letter.TimedOut {
		flags |= flagTimedOut
	}
	return flags
}

func appendNumbers(out []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		out = binary.AppendUvarint(out, n)
	}
	return out
}

// DecodeBatch is the reverse of Append. The bodies share the memory of encoded, which must not change afterwards.
func DecodeBatch(encoded []byte) (Batch, error) {
	d := decoder{Reader: message.Reader{Rest: encoded}}
	b := Batch{Topic: d.name(names.ValidTopic)}
	for n := d.Uint(); n > 0 && !d.Bad; n-- {
		d.channels = append(d.channels, d.name(names.ValidChannel))
	}
	for len(d.Rest) > 0 && !d.Bad {
		b.Records = append(b.Records, d.record())
	}
	if d.Bad {
		return Batch{}, ErrMalformed
	}
	return b, nil
}

// decoder reads an encoded batch. Any malformed part sets Bad.
type decoder struct {
	message.Reader

	// channels is the batch's table of channels, to which records refer by index.
	channels []string
}

// record reads the next record. The result is valid only if d.Bad is still false.
func (d *decoder) record() Record {
	flags := d.below(flagsEnd)
	r := Record{
		Waiting: flags&flagWaiting != 0, Retained: flags&flagRetained != 0,
		Source: uint32(d.below(math.MaxUint32 + 1)), ID: message.ID(d.Uint()), Timestamp: int64(d.Uint()), Progress: d.progress(),
	}
	for n := d.Uint(); n > 0 && !d.Bad; n-- {
		if index := d.below(uint64(len(d.channels))); !d.Bad {
			r.Channels = append(r.Channels, Pending{d.channels[index], d.progress()})
		}
	}
	if flags&flagLetter != 0 {
		r.Letter = &Letter{
			Topic: d.name(names.ValidTopic), Channel: d.name(names.ValidChannel), Original: message.ID(d.Uint()), Attempts: uint16(d.below(math.MaxUint16 + 1)),
			Published: int64(d.Uint()), Died: int64(d.Uint()), TimedOut: flags&flagTimedOut != 0,
		}
	}
	r.Body = d.Text()
	return r
}

func (d *decoder) progress() Progress {
	return Progress{uint16(d.below(math.MaxUint16 + 1)), int64(d.Uint())}
}

// below reads a number that must be less than limit.
func (d *decoder) below(limit uint64) uint64 {
	n := d.Uint()
	if n >= limit {
		d.Bad = true
		return 0
	}
	return n
}

// name reads a name, as a copy because it may outlive the batch.
func (d *decoder) name(valid func(string) bool) string {
	name := d.Text()
	if !valid(name) {
		d.Bad = true
		return ""
	}
	return strings.Clone(name)
}
