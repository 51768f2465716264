package journal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

const (
	// runBytes is the size at which a run takes no further message. Damage costs a whole run, so
	// larger ones lose more. Smaller ones need more memory in the run table.
	runBytes = 256 << 10

	// smallRun is the size below which runs are merged, because a backlog in such runs is slow to
	// read and takes much memory. A higher limit copies more.
	smallRun = 32 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// run is some messages of one topic in one place: in an entry of the log, where they were first written, or in a data file. Its bytes are
// those of appendMessages. If it lacks some numbers of its range, because those messages were finished before it was copied, the distance
// of each message from the one before follows. A large run ends with an index (index.go).
type run struct {
	// first and end delimit the run's sequence numbers, without end.
	first, end uint64

	// count is how many messages are stored. It is less than the range if the run is sparse.
	count int

	// oldest is the timestamp of the first message, and newest the highest of all. 0 is unknown.
	oldest, newest int64

	// at is where the run's bytes begin. Without a file, its messages have yet to be fetched.
	at wal.Place

	// length is the size of the run on disk in bytes, including its index.
	length int

	// sum is the CRC-32C of the run's bytes on disk, unless legacyChecksum is set.
	sum uint32

	// legacyChecksum is set for a run in a data file of format 1, whose checksum is in the four bytes
	// before it instead.
	legacyChecksum bool

	// needed is how many of the messages had to be kept at the last sweep. Only the maintainer uses
	// it.
	needed int

	// highestID is the highest id of the run's messages. It is 0 until a pick by id has read them.
	highestID atomic.Uint64

	// health is intact, unreadable or unrecoverable.
	health atomic.Int32

	// measurement has the size of the unfinished messages. It is nil until the run is partly finished
	// and the maintainer has read it.
	measurement atomic.Pointer[measurement]

	// cached has the messages that were read or published last, until the cache evicts them.
	cached atomic.Pointer[piece]
}

// Values of run.health.
const (
	intact        = iota
	unreadable    // a read has failed, and the maintainer looks for a replacement
	unrecoverable // it is damaged, and no member has a replacement
)

// isSparse reports whether the run's sequence numbers have gaps, because compaction has left messages out.
func (r *run) isSparse() bool { return uint64(r.count) < r.end-r.first }

// describeRun describes the remaining bytes as a run without gaps, and also returns its deferred messages.
func (r *reader) describeRun(first uint64, at wal.Place) (one *run, deferred []change) {
	one = &run{first: first, at: at, length: len(r.Rest), sum: crc32.Checksum(r.Rest, castagnoli)}
	one.count = r.count(smallestMessage)
	one.end, one.needed = first+uint64(one.count), one.count
	var m message.Message
	for number := first; number < one.end; number++ {
		r.message(&m)
		if number == first {
			one.oldest = m.Timestamp
		}
		one.newest = max(one.newest, m.Timestamp)
		if m.Due != 0 {
			deferred = append(deferred, change{pending: pending{number, m.Due, m.Attempts}})
		}
	}
	return one, deferred
}

// bytes reads the run's encoded messages into a new buffer, and verifies their checksum.
func (r *run) bytes(from *wal.Reader) ([]byte, error) { return r.bytesIn(nil, from) }

// bytesIn reads the run's encoded messages from its file, into buffer if that is large enough, and checks their
// checksum.
func (r *run) bytesIn(buffer []byte, from *wal.Reader) ([]byte, error) {
	if r.at.File == "" {
		return nil, fmt.Errorf("%w: another member could not read these messages", wal.ErrDamaged)
	}
	at, length, sum := r.at, r.length, r.sum
	if r.legacyChecksum { // the checksum is in the four bytes before the run
		at.Offset, length = at.Offset-4, length+4
	}
	b := slices.Grow(buffer[:0], length)[:length]
	if err := from.Read(at, b); err != nil {
		return nil, err
	}
	if r.legacyChecksum {
		sum, b = binary.LittleEndian.Uint32(b), b[4:]
	}
	if crc32.Checksum(b, castagnoli) != sum {
		return nil, fmt.Errorf("%w: wrong checksum at %d of %s", wal.ErrDamaged, r.at.Offset, r.at.File)
	}
	return b, nil
}

// read reads the messages of the run. Their bodies share one allocation.
func (r *run) read(from *wal.Reader) (*piece, error) { return r.readIn(nil, from) }

// readIn reads and decodes all messages of the run. Their bodies point into buffer if that is large enough.
func (r *run) readIn(buffer []byte, from *wal.Reader) (*piece, error) {
	b, err := r.bytesIn(buffer, from)
	if err != nil {
		return nil, err
	}
	return r.decode(b)
}

var readBuffers = sync.Pool{New: func() any { return new([2 * runBytes]byte) }}

// readToKeep reads at least the wanted messages. Only a few bodies share an allocation, so that one message in flight does not keep all
// the others.
func (r *run) readToKeep(from *wal.Reader, w readHint) (*piece, error) {
	buffer := readBuffers.Get().(*[2 * runBytes]byte)
	defer readBuffers.Put(buffer)
	p, err := r.readExcerpt(buffer[:], from, w)
	if p == nil && err == nil {
		p, err = r.readIn(buffer[:], from)
	}
	if err == nil {
		copyBodies(p.messages)
	}
	return p, err
}

// copyBodies moves bodies to new memory. They share allocations of a few kilobytes, so that one body pins few others.
func copyBodies(all []message.Message) {
	const groupBytes = 4 << 10
	for len(all) > 0 {
		n, size := 1, len(all[0].Body)
		for ; n < len(all) && size+len(all[n].Body) <= groupBytes; n++ {
			size += len(all[n].Body)
		}
		var group strings.Builder
		group.Grow(size)
		for i := range all[:n] {
			begin := group.Len()
			group.WriteString(all[i].Body)
			all[i].Body = group.String()[begin:]
		}
		all = all[n:]
	}
}

func (r *run) decode(b []byte) (*piece, error) {
	in := newReader(b)
	p := &piece{first: r.first, messages: in.messages(in.count(smallestMessage), &message.Message{})}
	p.numbers = in.numbers(r)
	if in.Bad || len(p.messages) != r.count {
		return nil, errMalformed
	}
	return p, nil
}

// messages reads the n messages that follow last. Each id and timestamp is stored as a difference from the one before.
func (r *reader) messages(n int, last *message.Message) []message.Message {
	all := make([]message.Message, n)
	for i := range all {
		m := &all[i] // a whole Message would be built elsewhere and copied
		m.ID, m.Timestamp = last.ID, last.Timestamp
		r.message(m)
		last = m
	}
	return all
}

// numbers decodes the sequence numbers of a run from which compaction has removed messages. Each is stored as the gap
// since the previous one. It returns nil for a run with consecutive numbers, which stores no gaps.
func (r *reader) numbers(of *run) []uint64 {
	if !of.isSparse() {
		return nil
	}
	all, next := make([]uint64, of.count), of.first
	for i := range all {
		gap := r.Uint()
		r.Bad = r.Bad || gap >= of.end-next
		all[i], next = next+gap, next+gap+1
	}
	return all
}

// piece holds the messages of a run in memory, or some that follow each other there. They must not be modified.
type piece struct {
	// first is the sequence number of messages[0], unless numbers is set.
	first uint64

	messages []message.Message

	// numbers has the sequence number of each message if the run is sparse, and is otherwise nil.
	numbers []uint64

	// streak is how many messages were read in a row up to the end of this piece. The next read takes
	// as many again.
	streak int
}

// number returns the sequence number of p.messages[i].
func (p *piece) number(i int) uint64 {
	if p.numbers != nil {
		return p.numbers[i]
	}
	return p.first + uint64(i)
}

// search returns the index of the first message with this sequence number or a higher one.
func (p *piece) search(number uint64) int {
	if p.numbers != nil {
		i, _ := slices.BinarySearch(p.numbers, number)
		return i
	}
	return int(min(max(number, p.first)-p.first, uint64(len(p.messages))))
}

// find returns the message with a sequence number, or nil. p may be nil.
func (p *piece) find(number uint64) *message.Message {
	if p == nil {
		return nil
	}
	if i := p.search(number); i < len(p.messages) && p.number(i) == number {
		return &p.messages[i]
	}
	return nil
}

// from returns the first messages from a sequence number on, as far as their sequence numbers are consecutive, and the number of the first.
func (p *piece) from(number uint64) (first uint64, batch []message.Message) {
	begin, end := p.search(number), len(p.messages)
	if begin == end {
		return 0, nil
	}
	if p.numbers != nil {
		for end = begin + 1; end < len(p.numbers) && p.numbers[end] == p.numbers[end-1]+1; {
			end++
		}
	}
	return p.number(begin), p.messages[begin:end:end]
}

// runBuilder collects messages with rising numbers for a new run.
type runBuilder struct {
	numbers []uint64

	// encoded has the messages so far, without the count that precedes them in a run.
	encoded []byte

	// last has the id and timestamp of the latest message, against which the next is encoded.
	last message.Message

	// oldest is the timestamp of the first message added, and newest is the highest of all.
	oldest, newest int64
}

func (b *runBuilder) add(number uint64, m *message.Message) {
	if len(b.numbers) == 0 {
		b.oldest = m.Timestamp
	}
	b.numbers, b.newest = append(b.numbers, number), max(b.newest, m.Timestamp)
	b.encoded = append(appendMessageHead(b.encoded, m, &b.last), m.Body...)
	b.last = message.Message{ID: m.ID, Timestamp: m.Timestamp}
}

func (b *runBuilder) isFull() bool { return len(b.encoded)+messageOverhead*len(b.numbers) >= runBytes }

// take encodes the collected messages as a run, which has no file position yet, and empties the
// builder. With indexed, a large run gets an index for partial reads. It returns nil if there are
// no messages.
func (b *runBuilder) take(indexed bool) (*run, []byte) {
	n := len(b.numbers)
	if n == 0 {
		return nil, nil
	}
	r := &run{first: b.numbers[0], end: b.numbers[n-1] + 1, count: n, needed: n, oldest: b.oldest, newest: b.newest}
	bytes := append(binary.AppendUvarint(make([]byte, 0, len(b.encoded)+n+usualIndex), uint64(n)), b.encoded...)
	if r.isSparse() { // append the gap before each sequence number
		next := r.first
		for _, number := range b.numbers {
			bytes, next = binary.AppendUvarint(bytes, number-next), number+1
		}
	}
	if indexed {
		bytes = appendIndex(bytes, 0)
	}
	r.length, r.sum = len(bytes), crc32.Checksum(bytes, castagnoli)
	*b = runBuilder{numbers: b.numbers[:0], encoded: b.encoded[:0]}
	return r, bytes
}

// append appends all that describes the run but its file, for a snapshot or for another member.
func (r *run) append(b []byte) []byte {
	b = appendUints(b, r.first, r.end-r.first, uint64(r.count), uint64(r.at.Offset), uint64(r.length), uint64(r.sum))
	return appendBool(binary.AppendVarint(binary.AppendVarint(b, r.oldest), r.newest-r.oldest), r.legacyChecksum)
}

const smallestRun = 9 // bytes that run.append appends

// run reads the output of run.append.
func (r *reader) run(file string) *run {
	one := &run{first: r.Uint()}
	one.end = one.first + r.Uint()
	count, offset, length := r.Uint(), r.Uint(), r.Uint()
	one.sum, one.oldest = uint32(r.Uint()), r.int()
	one.newest, one.legacyChecksum = one.oldest+r.int(), r.bool()
	r.Bad = r.Bad || one.end < one.first || count == 0 || count > one.end-one.first || count > length || length > largestBlock
	one.count, one.needed, one.at, one.length = int(count), int(count), wal.Place{File: file, Offset: int64(offset)}, int(length)
	return one
}
