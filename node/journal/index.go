package journal

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// A large run ends with an index, so that a few of its messages can be read and verified without the others. The index divides them into
// sections. It stays on disk, and so takes no memory however large the backlog is. The bytes of such a run are:
//
//	messages   as from appendMessages
//	gaps       if the run is sparse
//	sections   for each: its bytes, its messages, the id and time of its last one as differences, and the checksum up to its end
//	footer     the offsets of gaps and sections, and the checksum of the messages
//
// Continued over all that follows the messages, the footer's checksum must give that of the run. This verifies the index, and tells it
// from the end of a run without one.
const (
	// sectionBytes limits a section, unless it is one message. With larger ones, a reader of one
	// message reads more than it needs. Smaller ones make the index longer.
	sectionBytes = 4 << 10

	// indexedRun is the size of messages from which a run gets an index. Readers rely on it too.
	indexedRun = 2 * sectionBytes

	footerBytes = 12

	// usualIndex is how many bytes are first read from the end of a run. A larger index takes a
	// second read.
	usualIndex = 1 << 10
)

// boundary is a position between two sections, with all that is needed to read on from there.
type boundary struct {
	// offset is the position in the run's bytes.
	offset int

	// count is how many messages of the run come before the boundary.
	count int

	// id and timestamp are those of the last of them, against which the next message is encoded.
	id        message.ID
	timestamp int64

	// sum is the checksum of the run up to offset. Continued over a section, it gives that of the
	// next boundary.
	sum uint32
}

// appendIndex appends the index of the run in b[start:], unless the run is small or has only one message.
func appendIndex(b []byte, start int) []byte {
	run := b[start:]
	if len(run) < indexedRun {
		return b
	}
	in := newReader(run)
	count := in.count(smallestMessage)
	var begin, end boundary
	var m message.Message
	endSection := func() {
		end.sum = crc32.Update(begin.sum, castagnoli, run[begin.offset:end.offset])
		b = end.append(b, begin)
		begin = end
	}
	for i := range count {
		in.message(&m)
		offset := len(run) - len(in.Rest)
		if i > 0 && offset-begin.offset > sectionBytes {
			endSection()
		}
		end = boundary{offset: offset, count: i + 1, id: m.ID, timestamp: m.Timestamp}
	}
	if count == 1 || end.offset < indexedRun { // unlike len(run), end.offset leaves out the gaps of a sparse run
		return b[:start+len(run)]
	}
	endSection()
	// The footer: where the gaps begin, where the sections begin, and the checksum of the messages.
	b = binary.LittleEndian.AppendUint32(b, uint32(end.offset))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(run)))
	return binary.LittleEndian.AppendUint32(b, end.sum)
}

// append encodes the section from begin to end as an entry of a run's index, mostly as differences.
func (end boundary) append(b []byte, begin boundary) []byte {
	b = appendUints(b, uint64(end.offset-begin.offset), uint64(end.count-begin.count))
	b = binary.AppendVarint(b, int64(end.id-begin.id))
	b = binary.AppendVarint(b, end.timestamp-begin.timestamp)
	return appendUints(b, uint64(end.sum))
}

// section decodes one entry of a run's index, as boundary.append wrote it, and returns where that section ends.
func (r *reader) section(begin boundary) boundary {
	size, count := r.Uint(), r.Uint()
	r.Bad = r.Bad || size > largestBlock || count > size/smallestMessage
	return boundary{
		offset: begin.offset + int(size), count: begin.count + int(count),
		id: begin.id + message.ID(r.int()), timestamp: begin.timestamp + r.int(), sum: uint32(r.Uint()),
	}
}

// readHint names the messages that a reader wants of a run: count of them, from a sequence number on.
type readHint struct {
	from  uint64
	count int
}

// allMessages is the count of a readHint that wants the rest of a run.
const allMessages = math.MaxInt32

// excerpt describes consecutive sections of a run.
type excerpt struct {
	begin, end boundary

	// numbers has the sequence number of each message in the excerpt if the run's numbering has gaps,
	// and is otherwise nil.
	numbers []uint64
}

// readExcerpt reads only the sections with the wanted messages. The bodies may lie in buffer. It returns nil and no error if the whole
// run has to be read: it is wanted, has no index, or seems damaged.
func (r *run) readExcerpt(buffer []byte, from *wal.Reader, w readHint) (*piece, error) {
	if w.from <= r.first && w.count >= r.count {
		return nil, nil
	}
	gaps, sections, err := r.readIndex(buffer, from)
	if len(sections) == 0 {
		return nil, err
	}
	e, ok := r.locate(gaps, sections, w)
	if !ok {
		return nil, nil
	}
	b, err := r.readRange(buffer, from, e.begin.offset, e.end.offset)
	if err != nil || crc32.Update(e.begin.sum, castagnoli, b) != e.end.sum {
		return nil, err
	}
	return r.decodeExcerpt(e, b), nil
}

// readRange reads some bytes of the run, into buffer if that is large enough.
func (r *run) readRange(buffer []byte, from *wal.Reader, begin, end int) ([]byte, error) {
	b := slices.Grow(buffer[:0], end-begin)[:end-begin]
	return b, from.Read(wal.Place{File: r.at.File, Offset: r.at.Offset + int64(begin)}, b)
}

// readIndex reads the index at the end of a large run, which lets a reader load only some of its messages. It returns
// the encoded gaps in their numbering and the table of sections, or nothing if there is no intact index.
func (r *run) readIndex(buffer []byte, from *wal.Reader) (gaps, sections []byte, err error) {
	if r.length < indexedRun || r.count == 1 || r.legacyChecksum || r.at.File == "" {
		return nil, nil, nil
	}
	guess := usualIndex
	if r.isSparse() {
		guess += r.count
	}
	b, err := r.readRange(buffer, from, max(r.length-guess, 0), r.length)
	if err != nil {
		return nil, nil, err
	}
	footer := b[len(b)-footerBytes:]
	gapsAt, sectionsAt := int(binary.LittleEndian.Uint32(footer)), int(binary.LittleEndian.Uint32(footer[4:]))
	sum := binary.LittleEndian.Uint32(footer[8:])
	// Without the minimum for gapsAt, a publisher could forge an index in a body: the checksum of few bytes is easy to guess.
	if gapsAt < indexedRun || sectionsAt < gapsAt || sectionsAt > r.length-footerBytes {
		return nil, nil, nil
	}
	size := r.length - gapsAt
	if size > len(b) {
		b, err = r.readRange(buffer, from, gapsAt, r.length)
	}
	b = b[len(b)-size:]
	if err != nil || crc32.Update(sum, castagnoli, b) != r.sum {
		return nil, nil, err
	}
	return b[:sectionsAt-gapsAt], b[sectionsAt-gapsAt : size-footerBytes], nil
}

// locate finds the consecutive sections that hold the wanted messages. gaps and sections are the encoded parts of the
// run's index, from readIndex. It returns false if they are malformed.
func (r *run) locate(gaps, sections []byte, w readHint) (e excerpt, ok bool) {
	in := newReader(gaps)
	numbers := in.numbers(r)
	firstWanted := int(max(w.from, r.first) - r.first) // counts messages from the start of the run, as e.end.count does
	if numbers != nil {
		firstWanted, _ = slices.BinarySearch(numbers, w.from)
	}
	in.Rest = sections
	for len(in.Rest) > 0 && !in.Bad && e.end.count-firstWanted < w.count {
		if e.end.count <= firstWanted { // the sections so far have no wanted message
			e.begin = e.end
		}
		e.end = in.section(e.end)
		in.Bad = in.Bad || e.end.offset > r.length || e.end.count > r.count
	}
	if in.Bad || e.end.count <= firstWanted {
		return e, false
	}
	if numbers != nil {
		e.numbers = slices.Clone(numbers[e.begin.count:e.end.count])
	}
	return e, true
}

// decodeExcerpt returns the messages in the bytes of an excerpt, or nil if they are malformed.
func (r *run) decodeExcerpt(e excerpt, b []byte) *piece {
	in := newReader(b)
	if e.begin.offset == 0 {
		in.Uint() // the count of the whole run
	}
	messages := in.messages(e.end.count-e.begin.count, &message.Message{ID: e.begin.id, Timestamp: e.begin.timestamp})
	if in.Bad {
		return nil
	}
	return &piece{first: r.first + uint64(e.begin.count), messages: messages, numbers: e.numbers}
}
