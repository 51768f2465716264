package spool

import (
	"bufio"
	"encoding/binary"
	"io"
	"os"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// largeRecord is the size beyond which a record must not pass through go-diskqueue. That keeps the next record and the last written one
// in memory, which with large messages in a thousand queues is more than a node may have.
const largeRecord = 8 << 10

// isLarge reports whether a record of this size, with its prefix, must not pass through go-diskqueue.
func (f *queueFiles) isLarge(size int64) bool { return size > min(largeRecord, lengthSize+f.maxRecord) }

// isOversized tells a message from the time of a higher MaxMsgSize from a damaged length. It reports
// whether a record has an id, and is followed by another one or by the end of the file.
func isOversized(file io.ReaderAt, offset, size int64) (bool, error) {
	b := make([]byte, 1+recordHead)
	head := b[1:]
	if _, err := file.ReadAt(head, offset); err != nil || !hasID(head) {
		return false, ignoreEOF(err)
	}
	n, err := file.ReadAt(b, offset+size-1) // from the record's last byte on
	if err != nil {
		return n > 0, ignoreEOF(err)
	}
	return hasID(head), nil
}

// plainReader reads the records of one data file, and no record before it is asked for.
type plainReader struct {
	files *queueFiles
	file  files.Handle
	in    *bufio.Reader

	// offset is where the next record begins.
	offset int64
}

func (f *queueFiles) openPlain(from position, end int64) (*plainReader, error) {
	path := f.dataPath(from.file)
	file, err := f.disk.Open(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	records := io.NewSectionReader(&dataReader{sectors: f.reader(path, file)}, from.offset, end-from.offset)
	return &plainReader{f, file, bufio.NewReader(records), from.offset}, nil
}

// next returns the next message, or false if it cannot be read.
func (r *plainReader) next() (next message.Message, ok bool) {
	p, _ := r.files.scanRecords(r.file, r.in, r.offset, func(m message.Message) bool { // the scan before the next attempt reports an error
		next, ok = m, true
		return false
	})
	r.offset = p.end
	return next, ok
}

// writeLarge writes a record without copying its body. q.mu is held.
func (q *Queue) writeLarge(m *message.Message) error {
	head := binary.BigEndian.AppendUint32(make([]byte, 0, recordHead), uint32(message.HeaderSize+len(m.Body)))
	if err := q.writeRecords(message.AppendHeader(head, m)); err != nil {
		return err
	}
	_, err := q.file.WriteAt(unsafe.Slice(unsafe.StringData(m.Body), len(m.Body)), q.write.offset+recordHead)
	return err
}
