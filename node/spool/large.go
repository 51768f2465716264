package spool

import (
	"bufio"
	"encoding/binary"
	"io"
	"os"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// largeRecord is the size beyond which a record must not pass through go-diskqueue. That keeps the next record and the last written one
// in memory, which with large messages in a thousand queues is more than a node may have.
const largeRecord = 8 << 10

// plainReader reads the records of one data file, and no record before it is asked for.
type plainReader struct {
	files *queueFiles
	file  files.Handle
	in    *bufio.Reader
}

func (f *queueFiles) openPlain(from position, end int64) (*plainReader, error) {
	path := f.dataPath(from.file)
	file, err := f.disk.Open(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	records := io.NewSectionReader(&dataReader{sectors: f.reader(path, file)}, from.offset, end-from.offset)
	return &plainReader{f, file, bufio.NewReader(records)}, nil
}

// next returns the next message, or false if it cannot be read.
func (r *plainReader) next() (next message.Message, ok bool) {
	_, _ = r.files.scanRecords(r.in, 0, func(m message.Message) bool { // the scan before the next attempt reports an error
		next, ok = m, true
		return false
	})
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
