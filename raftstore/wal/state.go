package wal

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// format is the format of all files of a journal. A release refuses a higher one.
const format = 2

const (
	stateName = "state"
	slotSize  = 64 << 10
	copySize  = slotSize / 2
	slotHead  = 16 // length, checksum, version
)

// stateFile has two slots that are written in turn, so the older one is intact whatever a crash does to the newer. A slot has its content
// twice, so that one wrong bit does not bring back an older vote. The file never grows, so a full disk cannot prevent a write.
type stateFile struct {
	file    files.Handle
	version uint64
	inDoubt bool // the last write failed, and may be on disk all the same
}

// savedState is the content of a slot.
type savedState struct {
	Format   int
	Segments []segment
	Stable   map[string][]byte
}

// openState reads the file, or creates it if the log is new.
func (s *Store) openState() (saved savedState, err error) {
	dir, flags := s.path(s.inner("log")), os.O_RDONLY
	if !s.o.ReadOnly {
		if err := s.o.Disk.MakeDir(dir); err != nil {
			return saved, err
		}
		flags = os.O_RDWR | os.O_CREATE
	}
	var data []byte
	if s.state.file, err = s.o.Disk.Open(s.path(s.inner("log", stateName)), flags); err == nil {
		data, err = s.state.read()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return saved, err
	}
	if data == nil {
		return saved, s.createState(dir)
	}
	if saved, err = decodeState(data); err != nil || s.o.ReadOnly {
		return saved, err
	}
	if err := s.state.writeSlot(s.state.version, data); err != nil { // readable data may not be on disk yet
		return saved, err
	}
	return saved, s.o.Disk.SyncDir(dir)
}

// createState prepares the file of a new log.
func (s *Store) createState(dir string) error {
	all, err := s.o.Disk.List(dir)
	if slices.ContainsFunc(all, func(e files.Entry) bool { return isLogFile(e.Name) }) {
		return fmt.Errorf("%w: file %s cannot be read, and there are log files: restore it from a copy of the directory", ErrDamaged, stateName)
	}
	if err != nil || s.o.ReadOnly {
		return err
	}
	_ = s.state.file.Reserve(0, 2*slotSize) // some file systems cannot
	return s.o.Disk.SyncDir(dir)
}

func decodeState(data []byte) (saved savedState, err error) {
	if err := json.Unmarshal(data, &saved); err != nil {
		return saved, fmt.Errorf("file %s of the log: %w", stateName, err)
	}
	if saved.Format > format {
		return saved, fmt.Errorf("the log has format %d, this release reads up to %d: written by a newer release: start that release", saved.Format, format)
	}
	if saved.Format < format {
		return decodeLegacyState(data)
	}
	return saved, nil
}

// read returns the newest intact content, or nil.
func (f *stateFile) read() (data []byte, err error) {
	b := make([]byte, 2*slotSize)
	if _, err := f.file.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	for ; len(b) > 0; b = b[copySize:] {
		n, version := int64(binary.LittleEndian.Uint32(b)), binary.LittleEndian.Uint64(b[8:])
		if version > f.version && slotHead+n <= int64(len(b)) && crc32.Checksum(b[8:slotHead+n], castagnoli) == binary.LittleEndian.Uint32(b[4:]) {
			f.version, data = version, b[slotHead:slotHead+n]
		}
	}
	return data, nil
}

// write stores the next version.
func (f *stateFile) write(saved savedState) error {
	data, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	if slotHead+len(data) > copySize {
		return fmt.Errorf("the log has %d segments, more than its list of them can hold", len(saved.Segments))
	}
	err = f.writeSlot(f.version+1, data)
	if f.inDoubt = err != nil; err == nil {
		f.version++
	}
	return err
}

func (f *stateFile) writeSlot(version uint64, data []byte) error {
	b := make([]byte, slotHead, slotHead+len(data))
	binary.LittleEndian.PutUint32(b, uint32(len(data)))
	binary.LittleEndian.PutUint64(b[8:], version)
	b = append(b, data...)
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	for _, offset := range []int64{copySize, 0} {
		if int(offset)+len(b) > slotSize { // a long list of format 1
			continue
		}
		if _, err := f.file.WriteAt(b, int64(version%2)*slotSize+offset); err != nil {
			return err
		}
	}
	return f.file.Sync()
}
