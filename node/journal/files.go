package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	dataFileBytes = 64 << 20
	diskChunk     = 1 << 20 // bytes that are read at once, about
	dataHeader    = "nsqmesh journal data 1\n"
	chunkHead     = 8 // length and checksum
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// dataFile holds chunks, of any topic, that have overflowed from memory. It only grows, and is removed when none of its chunks is needed.
type dataFile struct {
	path     string
	number   uint64 // from 1, never used again
	size     int64
	used     int64 // bytes of chunks that are needed
	file     files.File
	isDirty  bool // not synced
	obsolete bool // the last snapshot does not need it, the one before it may
	damaged  bool // has a chunk that cannot be read
	failed   bool // its fsync failed, so readable data may not be on disk, and never will be
}

func (j *Journal) dataPath(number uint64) string {
	return filepath.Join(j.o.Dir, "data", fmt.Sprintf("%09d.dat", number))
}

// write appends messages as one chunk.
func (f *dataFile) write(c *chunk, batch []message.Message, memory *scratch) error {
	b := appendMessages(memory.empty(chunkHead + int(sizeOf(batch)))[:chunkHead], batch)
	binary.LittleEndian.PutUint32(b, uint32(len(b)-chunkHead))
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[chunkHead:], castagnoli))
	if _, err := f.file.WriteAt(b, f.size); err != nil {
		return fmt.Errorf("write messages to disk: %w", err)
	}
	c.file, c.offset, c.length, c.newest = f, f.size, len(b), newestIn(batch)
	f.size += int64(len(b))
	f.used += int64(len(b))
	f.isDirty = true
	return nil
}

// load reads the messages of a chunk.
func (c *chunk) load() ([]message.Message, error) {
	b, err := c.read()
	if err != nil {
		return nil, err
	}
	batch := newReader(b[chunkHead:]).messages()
	if len(batch) != c.count {
		return nil, errDamaged
	}
	return batch, nil
}

// read returns the bytes of the chunk, with its head, after verifying the checksum.
func (c *chunk) read() ([]byte, error) {
	f, err := os.Open(c.file.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, errDamaged)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, c.length)
	if n, err := f.ReadAt(b, c.offset); n < len(b) {
		if errors.Is(err, io.EOF) { // any other error may pass, and says nothing about the file
			err = errDamaged
		}
		return nil, fmt.Errorf("read %d bytes at %d: %w", len(b), c.offset, err)
	}
	if len(b) < chunkHead || int(binary.LittleEndian.Uint32(b)) != len(b)-chunkHead ||
		crc32.Checksum(b[chunkHead:], castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return nil, errDamaged
	}
	return b, nil
}

// dataFile returns the file that messages go to.
func (j *Journal) dataFile() (*dataFile, error) {
	if f := j.writing; f != nil && f.size < int64(files.Scale(j.o.Dir, dataFileBytes)) {
		return f, nil
	}
	number := j.lastFile + 1
	path := j.dataPath(number)
	created, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	file := files.Through(path, created)
	if _, err := file.WriteAt([]byte(dataHeader), 0); err != nil {
		return nil, errors.Join(err, file.Close(), os.Remove(path))
	}
	f := &dataFile{path: path, number: number, size: int64(len(dataHeader)), file: file, isDirty: true}
	j.lastFile, j.writing = number, f
	j.files[number] = f
	return f, nil
}
