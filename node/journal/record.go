package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// An entry of the log is its format and then records: a kind, the length of the rest, the name of a topic, and fields. Numbers are varints.
// A release that does not know a format or a kind must not skip it, or it would deliver the wrong messages. So a new kind may be written
// only when all members of a journal know it. New fields may follow the old ones at any time, because readers ignore them.
const entryFormat = 1

const (
	kindNumber        = 'n' // number of the topic's last message before the entry
	kindPublish       = 'p' // messages
	kindCursor        = 'c' // a cursorRecord
	kindRemoveChannel = 'r' // channel
	kindOpen          = 'o' // whether messages go to the channels, number of the last that did
	kindDropWaiting   = 'w' // number up to which messages are dropped, spans of later ones (see Topic.Pick)
	kindRemoveTopic   = 'x'
	kindRetain        = 'k' // whether finished messages stay, number of the first that does, metadata
)

const recordHead = 5 // kind and length

var errFormat = errors.New("the journal has records that were written by a newer release: start that release")

var errMalformed = fmt.Errorf("%w: a record is malformed", wal.ErrDamaged)

// appendRecord appends a record with the fields that write appends.
func appendRecord(b []byte, kind byte, topic string, write func([]byte) []byte) []byte {
	b = append(b, kind, 0, 0, 0, 0)
	start := len(b)
	b = write(message.AppendText(b, topic))
	binary.LittleEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b
}

// record is a record of an entry, whose fields have yet to be read.
type record struct {
	reader
	kind byte

	// topic shares the entry's memory, so it must be cloned to be kept.
	topic string

	// end is the offset in the entry at which this record ends and the next begins.
	end int

	// changes is a buffer that the entry's cursor records use in turn.
	changes []change
}

// forEachRecord calls apply for each record of an entry.
func forEachRecord(entry []byte, apply func(*record) error) error {
	if len(entry) > 0 && entry[0] != entryFormat {
		return errFormat
	}
	r := &record{end: 1}
	for r.end < len(entry) {
		b := entry[r.end:]
		if len(b) < recordHead || int64(binary.LittleEndian.Uint32(b[1:])) > int64(len(b)-recordHead) {
			return errMalformed
		}
		size := recordHead + int(binary.LittleEndian.Uint32(b[1:]))
		r.kind, r.Rest, r.end = b[0], b[recordHead:size], r.end+size
		r.topic = r.Text()
		if err := apply(r); err != nil {
			return err
		}
		if r.Bad {
			return errMalformed
		}
	}
	return nil
}

// cursorRecord holds changes of a cursor, and creates it if it is new.
type cursorRecord struct {
	channel string

	// whole makes changes replace the cursor's unfinished messages, instead of updating them.
	whole bool

	// next is the cursor's new position: its first unread message.
	next uint64

	changes []change

	// created is the channel's creation stamp. 0 leaves it as it is.
	created uint64
}

// append encodes the record: channel, position, the finished messages, the unfinished ones and, as far as there are
// any, the channel's creation stamp and those of the finished messages that are running.
func (c *cursorRecord) append(b []byte) []byte {
	b = binary.AppendUvarint(appendBool(message.AppendText(b, c.channel), c.whole), c.next)
	b = appendList(appendList(b, c.changes, finishedList), c.changes, unfinishedList)
	switch {
	case slices.ContainsFunc(c.changes, isRunning):
		return appendList(binary.AppendUvarint(b, c.created), c.changes, runningList)
	case c.created != 0:
		return binary.AppendUvarint(b, c.created)
	}
	return b
}

// changeList names a list of messages in a cursorRecord. All but finishedList have attempts and due times.
type changeList int

const (
	finishedList changeList = iota
	unfinishedList
	runningList
)

func (list changeList) has(one *change) bool {
	if list == runningList {
		return one.running
	}
	return one.gone == (list == finishedList)
}

// appendList appends those of the changes that belong to a list.
func appendList(b []byte, changes []change, list changeList) []byte {
	n := uint64(0)
	for i := range changes {
		if list.has(&changes[i]) {
			n++
		}
	}
	b = binary.AppendUvarint(b, n)
	last := uint64(0)
	for _, one := range changes {
		if !list.has(&one) {
			continue
		}
		b = binary.AppendVarint(b, int64(one.number-last))
		last = one.number
		if list != finishedList {
			b = binary.AppendVarint(binary.AppendUvarint(b, uint64(one.attempts)), one.due)
		}
	}
	return b
}

// list reads what appendList appends, and appends it to changes.
func (r *reader) list(changes []change, list changeList) []change {
	one, n := change{gone: list != unfinishedList, running: list == runningList}, r.count(1)
	changes = slices.Grow(changes, n)
	for range n {
		one.number += uint64(r.int())
		if list != finishedList {
			one.attempts, one.due = uint16(min(r.Uint(), math.MaxUint16)), r.int()
		}
		changes = append(changes, one)
	}
	return changes
}

// cursor reads a cursorRecord, except for the optional fields at its end. It sorts the changes by sequence
// number, and keeps only the last change of each message. They overwrite buffer, and the channel's name shares the reader's memory.
func (r *reader) cursor(buffer []change) cursorRecord {
	c := cursorRecord{channel: r.Text(), whole: r.bool(), next: r.Uint()}
	c.changes = lastOfEach(r.list(r.list(buffer[:0], finishedList), unfinishedList))
	return c
}

// restOfCursor reads the optional fields of a cursorRecord.
func (r *reader) restOfCursor(c *cursorRecord) {
	if len(r.Rest) > 0 {
		c.created = r.Uint()
	}
	if len(r.Rest) > 0 {
		c.changes = lastOfEach(r.list(c.changes, runningList))
	}
}

// appendMessages appends a batch. Ids and timestamps are stored as differences, which take a byte or two each.
func appendMessages(b []byte, batch []message.Message) []byte {
	b = binary.AppendUvarint(b, uint64(len(batch)))
	last := &message.Message{}
	for i := range batch {
		b = append(appendMessageHead(b, &batch[i], last), batch[i].Body...)
		last = &batch[i]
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
	head := make([]byte, 0, 5*binary.MaxVarintLen64)
	last := &message.Message{}
	for i := range batch {
		head = appendMessageHead(head[:0], &batch[i], last)
		last = &batch[i]
		size += len(head) + len(last.Body)
	}
	return size
}

func appendUints(b []byte, all ...uint64) []byte {
	for _, n := range all {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// reader extends message.Reader with the types that only journals use.
type reader struct{ message.Reader }

func newReader(b []byte) *reader { return &reader{message.Reader{Rest: b}} }

// int reads what binary.AppendVarint appends.
func (r *reader) int() int64 { return unzigzag(r.Uint()) }

func unzigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

// count reads the length of a list whose elements take at least size bytes each.
func (r *reader) count(size int) int {
	n := r.Uint()
	if n > uint64(len(r.Rest)/size) {
		r.Rest, r.Bad = nil, true
		return 0
	}
	return int(n)
}

// string reads a text and copies it, so that it does not keep the reader's buffer alive.
func (r *reader) string() string { return strings.Clone(r.Text()) }

func (r *reader) bool() bool { return r.Uint() != 0 }

const smallestMessage = 5 // bytes

// message reads the message that follows m in a batch, into m. The body is a part of the reader's bytes.
//
// It assigns r.Rest only once, because pointer writes are slow while the garbage collector marks. Uint and Text assign
// it for each field, which makes decoding a run take twice as long.
func (r *reader) message(m *message.Message) {
	var head [5]uint64
	b, at := r.Rest, 0
	for i := range head {
		if at < len(b) && b[at] < 0x80 { // nearly all of these varints take one byte
			head[i] = uint64(b[at])
			at++
			continue
		}
		v, n := binary.Uvarint(b[at:])
		if n <= 0 {
			r.Rest, r.Bad = nil, true
			return
		}
		head[i], at = v, at+n
	}
	b = b[at:]
	id, timestamp, due, attempts, size := head[0], head[1], head[2], head[3], head[4]
	if attempts > math.MaxUint16 || size > uint64(len(b)) {
		r.Rest, r.Bad = nil, true
		return
	}
	m.ID += message.ID(unzigzag(id))
	m.Timestamp += unzigzag(timestamp)
	m.Due, m.Attempts = unzigzag(due), uint16(attempts)
	m.Body, r.Rest = unsafe.String(unsafe.SliceData(b), size), b[size:]
}
