package spool

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// The data file says which messages there are, and its index when they are due. An index has no checksum, but all of it
// except the due times repeats the records. So one that contradicts itself or its data file is rebuilt from the records,
// and a sound one spares a start from reading them.

// checkedIndex is an index that has been compared with its data file.
type checkedIndex struct {
	// entries has one entry for each record, including the holes.
	entries []*delay

	// exact is set if the index file has these entries, and no others.
	exact bool

	// damaged is set if the index file has wrong entries, or too few. Extra ones at its end, which a
	// crash can leave, make it neither damaged nor exact.
	damaged bool

	// early counts the messages that may be delivered early, because their due times are lost or look
	// wrong.
	early int
}

// readIndex reads the file's index, which may be missing, for a data file at some path.
func (f *delayFile) readIndex(dataPath string, dataSize int64) (x checkedIndex, _ error) {
	content, err := f.queue.reader(f.path+indexSuffix, nil).ReadFile()
	if err != nil && !errors.Is(err, files.ErrBadSector) && !errors.Is(err, fs.ErrNotExist) {
		return x, err
	}
	if err := checkFormat(f.path+indexSuffix, content); err != nil || dataSize <= 0 {
		return x, err
	}
	file, err := f.queue.disk.Open(dataPath, os.O_RDONLY)
	if err != nil {
		return x, err
	}
	defer file.Close()
	return recordHeads{f.queue.reader(dataPath, file), dataSize}.check(content)
}

// parseIndex returns the entries of an index, whatever they say.
func parseIndex(b []byte) (entries []*delay) {
	for b = b[min(indexHead, len(b)):]; len(b) >= indexEntry; b = b[indexEntry:] {
		entries = append(entries, &delay{
			due:       int64(binary.BigEndian.Uint64(b)),
			id:        message.ID(binary.BigEndian.Uint64(b[8:])),
			timestamp: int64(binary.BigEndian.Uint64(b[16:])),
			size:      binary.BigEndian.Uint32(b[24:]),
			attempts:  uint16(binary.BigEndian.Uint32(b[28:])),
		})
	}
	return entries
}

func encodeIndex(entries []*delay) []byte { return appendIndex(appendFormatEntry(nil), entries) }

func (e *delay) isHole() bool { return e.due == 0 }

// isInconsistent reports whether the fields of an entry disagree. An id tells when its message was published. A wrong clock
// can cause this too, so it is only a reason to look at the record.
func (e *delay) isInconsistent() bool {
	apart := time.Duration(e.timestamp - e.id.Time())
	return apart.Abs() > time.Second || e.size < recordHead || e.isDueTooSoon()
}

// isDueTooSoon reports whether a message is due so long before it was published that clocks do not explain it.
func (e *delay) isDueTooSoon() bool { return !e.isHole() && e.due < e.timestamp-int64(24*time.Hour) }

func (e *delay) describes(record *delay) bool {
	return e.id == record.id && e.timestamp == record.timestamp && e.size == record.size
}

// recordHeads reads the records of a data file without their bodies.
type recordHeads struct {
	file io.ReaderAt

	// size is the length of the file, in bytes.
	size int64
}

// at returns the entry for a record, without a due time. It is zero if the record is in a bad sector or cut short.
func (h recordHeads) at(offset int64) (*delay, error) {
	head := make([]byte, recordHead)
	if _, err := h.file.ReadAt(head, offset); errors.Is(err, files.ErrBadSector) {
		return &delay{}, nil
	} else if err != nil {
		return &delay{}, ignoreEOF(err)
	}
	m, _ := message.ParseRecord(head[lengthSize:]) // it is long enough
	e := delayOf(&m)
	e.size = lengthSize + binary.BigEndian.Uint32(head)
	return e, nil
}

func (h recordHeads) fits(e *delay, offset int64) bool {
	return e.size >= recordHead && offset+int64(e.size) <= h.size
}

// check compares the content of an index with the data file. It trusts an index whose sizes add up,
// whose first entry matches its record, and whose entries are consistent. Any other is rebuilt from
// the records.
func (h recordHeads) check(content []byte) (checkedIndex, error) {
	listed := parseIndex(content)
	var listedBytes int64
	for _, e := range listed {
		listedBytes += int64(e.size)
	}
	first, err := h.at(0)
	if err != nil {
		return checkedIndex{}, err
	}
	addsUp := listedBytes == h.size
	hasFormat := bytes.HasPrefix(content, appendFormatEntry(nil))
	belongsHere := len(listed) > 0 && listed[0].describes(first)
	if addsUp && hasFormat && belongsHere && !slices.ContainsFunc(listed, (*delay).isInconsistent) {
		return checkedIndex{entries: listed, exact: true}, nil
	}
	x, err := h.rebuild(listed, addsUp, hasFormat)
	rebuilt := encodeIndex(x.entries)
	x.damaged = len(x.entries) > 0 && (x.early > 0 || !bytes.HasPrefix(content, rebuilt))
	x.exact = !x.damaged && len(content) == len(rebuilt)
	return x, err
}

// rebuild makes an entry for each record. It has the due time of the listed entry in its place if that has the same id,
// and otherwise is due at once. addsUp says that the listed sizes fill the file, so a record that differs is the damaged one.
func (h recordHeads) rebuild(listed []*delay, addsUp, hasFormat bool) (x checkedIndex, _ error) {
	followsDamage := !hasFormat
	for offset := int64(0); offset < h.size; {
		e := &delay{}
		if slot := len(x.entries); slot < len(listed) {
			e = listed[slot]
		}
		record, err := h.at(offset)
		if err != nil {
			return x, err
		}
		if !h.fits(record, offset) || (addsUp && record.size != e.size) {
			*record = *e // trusting the index keeps the records behind it; a read will skip this one
		}
		if !h.fits(record, offset) {
			break
		}
		intact := e.describes(record)
		mayBeZeroed := e.isHole() && (followsDamage || !intact) // damage must not pass for a hole
		record.due = e.due
		switch {
		case e.id != record.id || mayBeZeroed:
			record.due = max(record.timestamp, 1) // 0 would make a hole
			x.early++
		case record.isDueTooSoon():
			x.early++
		}
		x.entries = append(x.entries, record)
		followsDamage = !intact
		offset += int64(record.size)
	}
	return x, nil
}
