package spool

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A data file has neither checksums nor marks between its records. So the first record behind a bad sector is found by its looks: a
// possible length and an id of hexadecimal digits, followed by more of the kind.

const (
	// lengthSize is the size of the length with which each record begins.
	lengthSize = 4

	recordHead = lengthSize + message.HeaderSize

	// idDigits is the length of the hexadecimal id at the end of a record's head.
	idDigits = 16

	// proofLength is the number of plausible records in a row that are taken for real ones, and not
	// for a part of a body.
	proofLength = 64
)

// reader returns a reader that detects bad sectors in a file. It returns an error that may be transient instead of
// retrying, because publishers need the queue's lock.
func (f *queueFiles) reader(path string, file io.ReaderAt) *files.SectorReader {
	return &files.SectorReader{Disk: f.disk, Path: path, File: file, Root: f.dir, Suspects: &f.suspects}
}

// dataReader reads a data file up to the next bad sector.
type dataReader struct {
	sectors *files.SectorReader

	// resumeAt is the offset after the bad sector at which a read has last ended.
	resumeAt int64
}

// ReadAt stops at the first bad sector, and notes where the data goes on behind it.
func (r *dataReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := r.sectors.ReadAt(b, offset)
	if errors.Is(err, files.ErrBadSector) {
		bad := r.sectors.Bad[0]
		n = int(max(0, bad-offset))
		r.resumeAt = bad + files.SectorSize
	}
	return n, err
}

func (r *dataReader) between(from, to int64) *bufio.Reader {
	return bufio.NewReaderSize(io.NewSectionReader(r, from, max(0, to-from)), 64<<10)
}

// findRecord returns the offset of the first record between the bad sector that r has met and the offset to, or 0.
func (f *queueFiles) findRecord(r *dataReader, to int64) (int64, error) {
	offset := r.resumeAt
	for in := r.between(offset, to); ; {
		head, err := in.Peek(recordHead)
		if errors.Is(err, files.ErrBadSector) {
			offset = r.resumeAt
			in = r.between(offset, to)
			continue
		} else if err != nil {
			return 0, ignoreEOF(err)
		}
		if f.likelySize(head) > 0 {
			ahead := dataReader{sectors: r.sectors}
			if found, err := f.beginsWithRecords(ahead.between(offset, to)); found || err != nil {
				return offset, err
			}
		}
		_, _ = in.Discard(1) // it is buffered
		offset++
	}
}

// likelySize returns the size of the record with this head, or 0 if it does not look like one.
func (f *queueFiles) likelySize(head []byte) int {
	length := int64(binary.BigEndian.Uint32(head))
	if length < message.HeaderSize || length > f.maxRecord || !hasID(head) {
		return 0
	}
	return lengthSize + int(length)
}

func hasID(head []byte) bool {
	var id [idDigits / 2]byte
	_, err := hex.Decode(id[:], head[recordHead-idDigits:])
	return err == nil
}

// beginsWithRecords reports whether in starts at a record boundary, and not inside a body. As proof it takes
// proofLength plausible records in a row, or nothing but records as far as the file can be read.
func (f *queueFiles) beginsWithRecords(in *bufio.Reader) (bool, error) {
	for whole := range proofLength {
		head, err := in.Peek(recordHead)
		if err == nil {
			size := f.likelySize(head)
			if size == 0 {
				return false, nil
			}
			_, err = in.Discard(size)
		}
		if errors.Is(err, io.EOF) || errors.Is(err, files.ErrBadSector) {
			return whole > 0, nil
		} else if err != nil {
			return false, err
		}
	}
	return true, nil
}
