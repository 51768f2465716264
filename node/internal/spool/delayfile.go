package spool

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A delay file is a pair. N.dat has records like a data file of the queue, so that a rename makes it one. N.idx begins
// with a format entry like the due file, and then has an entry for each record, in the same order and big endian:
//
//	due time (8), or 0 once the message has left; id (8); timestamp (8); bytes of the record (4); attempts (4)
//
// An entry is written before its record, and cut off after it. So a kill cannot part a message from its due time.
const (
	dataSuffix  = ".dat"
	indexSuffix = ".idx"
	indexHead   = dueSize
	indexEntry  = 32
)

// delay describes a message in a delay file. It is all that memory holds of it.
type delay struct {
	id message.ID

	// due and timestamp are in Unix nanoseconds. In an index, a due time of 0 marks a hole.
	due, timestamp int64

	// file holds the message. It is nil once the message has left.
	file *delayFile

	// slot is the index in file.slots. offset and size give the record's place in the data file, in bytes.
	slot, offset, size uint32

	attempts uint16

	// overdue is set once the message is due. It then counts for the queue's Depth, and no longer for
	// Delays.Count.
	overdue bool
}

func delayOf(m *message.Message) *delay {
	size := recordHead + uint32(len(m.Body))
	return &delay{id: m.ID, due: m.Due, timestamp: m.Timestamp, attempts: m.Attempts, size: size}
}

// header returns the message without its body.
func (e *delay) header() message.Message {
	m := message.Message{ID: e.id, Timestamp: e.timestamp, Attempts: e.attempts}
	if !e.overdue {
		m.Due = e.due
	}
	return m
}

func (e *delay) hasLeft() bool { return e.file == nil }
func (e *delay) end() int64    { return int64(e.offset) + int64(e.size) }

func soonestFirst(a, b *delay) int { return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.id, b.id)) }
func soonestLast(a, b *delay) int  { return soonestFirst(b, a) }

// appendIndex appends entries in the format of an index file.
func appendIndex(b []byte, entries []*delay) []byte {
	for _, e := range entries {
		b = binary.BigEndian.AppendUint64(b, uint64(e.due))
		b = binary.BigEndian.AppendUint64(b, uint64(e.id))
		b = binary.BigEndian.AppendUint64(b, uint64(e.timestamp))
		b = binary.BigEndian.AppendUint32(b, e.size)
		b = binary.BigEndian.AppendUint32(b, uint32(e.attempts))
	}
	return b
}

// delayFile is a pair of a data file and its index. They are open only during a call, so a thousand
// channels with delays hold no file descriptors.
type delayFile struct {
	queue *queueFiles

	// path is the path of both files, without their suffixes.
	path string

	// slots has an entry for each record. It is nil for a hole, where a message has left from the middle.
	slots []*delay

	// size counts the bytes of all records, and live only those that are no holes.
	size, live int64

	// oldest is a lower bound of the messages' publish times, by which DropExpired skips the file.
	oldest int64

	// lowest and highest are bounds of the messages' ids, by which Browse skips the file.
	lowest, highest message.ID

	// unsorted is set if the slots are not in the order of soonestLast, so that all must be searched
	// for due messages.
	unsorted bool

	// unsynced is set if records were appended since the last sync.
	unsynced bool

	// nameSynced is set once the directory was synced with this file in it.
	nameSynced bool

	dataSync, indexSync syncer

	// stale is set after a failed truncation, so that the files may hold more than the slots say. The
	// file then takes no more messages, and must be rewritten.
	stale bool
}

func indexOffset(slot int) int64 { return indexHead + int64(slot)*indexEntry }

func (f *delayFile) hasHoles() bool { return f.live < f.size || f.stale }

// add notes a record at the end of the file.
func (f *delayFile) add(e *delay) {
	if n := len(f.slots); n == 0 {
		f.oldest, f.lowest, f.highest = e.timestamp, e.id, e.id
	} else if soonestLast(f.slots[n-1], e) > 0 {
		f.unsorted = true
	}
	e.file, e.slot, e.offset = f, uint32(len(f.slots)), uint32(f.size)
	f.slots = append(f.slots, e)
	f.oldest = min(f.oldest, e.timestamp)
	f.lowest, f.highest = min(f.lowest, e.id), max(f.highest, e.id)
	f.size = e.end()
	f.live += int64(e.size)
}

// forget makes a hole, in memory.
func (f *delayFile) forget(e *delay) {
	f.slots[e.slot], e.file = nil, nil
	f.live -= int64(e.size)
}

// entries yields the messages from the end of the file on.
func (f *delayFile) entries(yield func(*delay) bool) {
	for _, e := range slices.Backward(f.slots) {
		if e != nil && !yield(e) {
			return
		}
	}
}

// edit opens or creates one of the files for the time of a call.
func (f *delayFile) edit(suffix string, do func(files.Handle) error) error {
	flags := os.O_RDWR
	if len(f.slots) == 0 || suffix == indexSuffix { // missing records may return, so no file takes their name
		flags |= os.O_CREATE
	}
	file, err := f.queue.disk.Open(f.path+suffix, flags)
	if err != nil {
		return err
	}
	defer file.Close()
	return do(file)
}

// append stores all of a batch, or nothing.
func (f *delayFile) append(batch []message.Message) ([]*delay, error) {
	entries := make([]*delay, len(batch))
	for i := range batch {
		entries[i] = delayOf(&batch[i])
	}
	err := f.writeIndex(entries)
	if err == nil {
		err = f.edit(dataSuffix, func(data files.Handle) error {
			return writeBatch(io.NewOffsetWriter(data, f.size), batch)
		})
	}
	if err != nil {
		_ = f.trim() // a failure leaves the file stale
		return nil, err
	}
	for _, e := range entries {
		f.add(e)
	}
	f.unsynced = true
	return entries, nil
}

// writeBatch writes messages as records in the format of the queue's data files.
func writeBatch(to io.Writer, batch []message.Message) error {
	return buffered(to, func(w io.Writer) error {
		head := make([]byte, 0, recordHead)
		for i := range batch {
			m := &batch[i]
			length := binary.BigEndian.AppendUint32(head, uint32(message.HeaderSize+len(m.Body)))
			_, _ = w.Write(message.AppendHeader(length, m)) // the next write repeats the error
			if _, err := w.Write(unsafe.Slice(unsafe.StringData(m.Body), len(m.Body))); err != nil {
				return err
			}
		}
		return nil
	})
}

// writers are shared by all queues.
var writers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, writeBytes) }}

// buffered calls write with a pooled buffer in front of to, and flushes it.
func buffered(to io.Writer, write func(io.Writer) error) error {
	w := writers.Get().(*bufio.Writer)
	defer writers.Put(w)
	w.Reset(to)
	if err := write(w); err != nil {
		return err
	}
	return w.Flush()
}

// writeIndex writes entries behind those of the slots.
func (f *delayFile) writeIndex(entries []*delay) error {
	var head []byte
	if len(f.slots) == 0 {
		head = appendFormatEntry(nil)
	}
	return f.edit(indexSuffix, func(index files.Handle) error {
		_, err := index.WriteAt(appendIndex(head, entries), indexOffset(len(f.slots))-int64(len(head)))
		return err
	})
}

// remove takes messages out of the file: it truncates those at the end, and marks the others as holes
// in the index. That needs no free space. It overwrites entries.
func (f *delayFile) remove(entries []*delay) (err error) {
	for _, e := range entries {
		f.forget(e)
	}
	if f.slots[len(f.slots)-1] == nil {
		err = f.trim()
	}
	holes := slices.DeleteFunc(entries, func(e *delay) bool { return int(e.slot) >= len(f.slots) })
	if len(holes) == 0 || err != nil {
		return err
	}
	slices.SortFunc(holes, func(a, b *delay) int { return cmp.Compare(a.slot, b.slot) })
	return f.edit(indexSuffix, func(index files.Handle) error {
		for len(holes) > 0 { // one write for each run of neighbours
			n := 1
			for n < len(holes) && holes[n].slot == holes[n-1].slot+1 {
				n++
			}
			b := appendIndex(nil, holes[:n])
			for entry := range slices.Chunk(b, indexEntry) {
				clear(entry[:8]) // a due time of 0 marks the hole
			}
			if _, err := index.WriteAt(b, indexOffset(int(holes[0].slot))); err != nil {
				return err
			}
			holes = holes[n:]
		}
		return nil
	})
}

// trim cuts off whatever follows the last message, and deletes the files if there is none.
func (f *delayFile) trim() error {
	n := len(f.slots)
	for n > 0 && f.slots[n-1] == nil {
		n--
	}
	if f.slots = f.slots[:n]; n < cap(f.slots)/4 {
		f.slots = slices.Clone(f.slots)
	}
	if n == 0 {
		return f.delete()
	}
	f.size = f.slots[n-1].end()
	err := f.queue.disk.Truncate(f.path+dataSuffix, f.size)
	if err == nil {
		err = f.queue.disk.Truncate(f.path+indexSuffix, indexOffset(n))
	}
	f.stale = err != nil
	return err
}

func (f *delayFile) delete() error {
	f.slots, f.size, f.live = nil, 0, 0
	if err := removeFile(f.queue.disk, f.path+dataSuffix); err != nil {
		return err
	}
	return removeFile(f.queue.disk, f.path+indexSuffix)
}

func (f *delayFile) sync() error {
	if !f.unsynced {
		return nil
	}
	err := errors.Join(
		f.edit(dataSuffix, func(data files.Handle) error { return f.dataSync.sync(data, 0, f.size) }),
		f.edit(indexSuffix, func(index files.Handle) error { return f.indexSync.sync(index, 0, indexOffset(len(f.slots))) }),
	)
	f.unsynced = err != nil
	return err
}

// fill copies messages of other files to this new one, and takes their entries over. An error changes nothing.
func (f *delayFile) fill(entries []*delay) error {
	const unfinished = ".tmp"
	var from delayReader
	defer from.close()
	disk := f.queue.disk
	err := f.edit(unfinished, func(data files.Handle) error {
		return buffered(io.NewOffsetWriter(data, 0), func(w io.Writer) error { return from.copy(w, entries) })
	})
	if err == nil {
		err = errors.Join(f.writeIndex(entries), disk.Sync(f.path+unfinished), disk.Sync(f.path+indexSuffix))
	}
	if err == nil {
		err = disk.Rename(f.path+unfinished, f.path+dataSuffix)
	}
	if err != nil {
		return errors.Join(err, removeFile(disk, f.path+unfinished), f.delete())
	}
	for _, e := range entries {
		f.add(e)
	}
	return nil
}

// delayReader reads the records of delay files, with one file open at a time.
type delayReader struct {
	// file is the delay file whose records are open as data. It is nil while none is open.
	file *delayFile
	data files.Handle

	// ahead caches several records of that file, beginning at the offset aheadAt.
	ahead   []byte
	aheadAt int64
}

func (r *delayReader) close() {
	if r.file != nil {
		r.data.Close()
		r.file, r.ahead = nil, r.ahead[:0]
	}
}

// record returns a reader for the first record of a list. The others will be asked for next.
func (r *delayReader) record(list []*delay) (_ io.Reader, err error) {
	e := list[0]
	queue, path := e.file.queue, e.file.path+dataSuffix
	if r.file != e.file {
		r.close()
		if r.data, err = queue.suspects.Open(queue.disk, path); err != nil {
			return nil, err
		}
		r.file = e.file
	}
	if !r.hasRead(e) {
		r.readAhead(list)
	}
	if r.hasRead(e) {
		return bytes.NewReader(r.ahead[int64(e.offset)-r.aheadAt:][:e.size]), nil
	}
	return io.NewSectionReader(&dataReader{sectors: queue.reader(path, r.data)}, int64(e.offset), int64(e.size)), nil
}

// hasRead reports whether all of a record of the open file is in r.ahead.
func (r *delayReader) hasRead(e *delay) bool {
	return int64(e.offset) >= r.aheadAt && e.end() <= r.aheadAt+int64(len(r.ahead))
}

// readAhead reads the first records of a list with one call, if they lie close together.
func (r *delayReader) readAhead(list []*delay) {
	const maxSpan, maxGap = 64 << 10, 2 << 10
	from, to := int64(list[0].offset), list[0].end()
	worth := int(list[0].size) // a longer span costs more than single reads, as when a search goes by id
	for _, e := range list[1:] {
		first, last := min(from, int64(e.offset)), max(to, e.end())
		if e.file != r.file || last-first > maxSpan {
			break
		}
		from, to, worth = first, last, worth+int(e.size)+maxGap
	}
	if span := int(to - from); span > int(list[0].size) && span <= worth {
		r.ahead, r.aheadAt = slices.Grow(r.ahead[:0], span)[:span], from
		if _, err := r.data.ReadAt(r.ahead, from); err != nil { // single reads then show which record is damaged
			r.ahead = r.ahead[:0]
		}
	}
}

func (r *delayReader) copy(w io.Writer, entries []*delay) error {
	for i, e := range entries {
		record, err := r.record(entries[i:])
		if err == nil {
			_, err = io.CopyN(w, record, int64(e.size))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// message reads the first of a list. It returns files.ErrDamaged if another attempt would fail too.
func (r *delayReader) message(list []*delay) (message.Message, error) {
	e := list[0]
	b := make([]byte, e.size)
	record, err := r.record(list)
	if err == nil {
		_, err = io.ReadFull(record, b)
	}
	m, _ := message.ParseRecord(b[lengthSize:]) // no entry is shorter than a header
	m.Due = e.header().Due
	switch {
	case ignoreEOF(err) != nil && !errors.Is(err, os.ErrNotExist):
		return m, err
	case err != nil || binary.BigEndian.Uint32(b) != e.size-lengthSize: // another id is no reason to drop it
		return m, fmt.Errorf("read %s at %d: %w", e.file.path+dataSuffix, e.offset, files.ErrDamaged)
	}
	return m, nil
}
