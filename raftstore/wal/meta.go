package wal

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"strings"
	"sync"

	"github.com/hashicorp/raft-wal/types"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const (
	metaName   = "state"
	metaFormat = 1
	slotSize   = 64 << 10
	slotHead   = 16 // length, checksum, version
)

// meta stores the list of segments and raft's stable values in a file with two slots that are written in turn, so the older one is intact
// whatever happens to the newer. The file never grows, so a full disk cannot prevent a write. raft-wal's own store is a memory-mapped
// bbolt file, whose read errors end the process.
type meta struct {
	file  types.WritableFile
	flush func() error // syncs the segments

	mu      sync.Mutex
	version uint64
	values  metaValues
}

type metaValues struct {
	Format int
	State  types.PersistentState
	Stable map[string][]byte
}

// openMeta reads the file, or creates it if the log is new.
func openMeta(d types.VFS, dir string, flush func() error) (*meta, error) {
	m := &meta{flush: flush, values: metaValues{Format: metaFormat, Stable: map[string][]byte{}}}
	file, err := d.OpenWriter(dir, metaName)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = d.Create(dir, metaName, 2*slotSize)
	}
	if err != nil {
		return nil, err
	}
	m.file = file
	if err := m.read(d, dir); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return m, nil
}

func (m *meta) read(d types.VFS, dir string) error {
	for slot := range int64(2) {
		version, data, err := m.readSlot(slot)
		if err != nil {
			return err
		}
		if version <= m.version {
			continue
		}
		var v metaValues
		if err := json.Unmarshal(data, &v); err != nil {
			return fmt.Errorf("file %s of the log: %w", metaName, err)
		}
		if v.Format > metaFormat {
			return fmt.Errorf("the log has format %d and this release reads up to %d: use a later release", v.Format, metaFormat)
		}
		m.version, m.values = version, v
	}
	if m.version > 0 {
		m.version--
		return m.write(m.values) // rewrites the same slot: readable data may not be on disk yet
	}
	names, err := d.ListDir(dir)
	for _, name := range names {
		if strings.HasSuffix(name, ".wal") {
			return fmt.Errorf("%w: file %s cannot be read, and there are segments: restore it from a copy of the directory", ErrDamaged, metaName)
		}
	}
	return err
}

// readSlot returns version 0 for a slot that was never written, or not completely.
func (m *meta) readSlot(slot int64) (version uint64, data []byte, err error) {
	b := make([]byte, slotSize)
	if _, err := m.file.ReadAt(b, slot*slotSize); err != nil && !errors.Is(err, io.EOF) {
		return 0, nil, err
	}
	n := binary.LittleEndian.Uint32(b)
	if n == 0 || n > slotSize-slotHead || crc32.Checksum(b[8:slotHead+n], castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return 0, nil, nil
	}
	return binary.LittleEndian.Uint64(b[8:]), b[slotHead : slotHead+n], nil
}

// write stores the values in the slot that does not have the current ones.
func (m *meta) write(v metaValues) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(data) > slotSize-slotHead {
		return fmt.Errorf("the log has %d segments, more than its list of them can hold", len(v.State.Segments))
	}
	if err := m.flush(); err != nil { // a segment is complete before the list says so
		return err
	}
	b := make([]byte, slotHead, slotHead+len(data))
	binary.LittleEndian.PutUint32(b, uint32(len(data)))
	binary.LittleEndian.PutUint64(b[8:], m.version+1)
	b = append(b, data...)
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	if _, err := m.file.WriteAt(b, int64((m.version+1)%2)*slotSize); err != nil {
		return err
	}
	if err := m.file.Sync(); err != nil {
		return err
	}
	m.version++
	m.values = v
	return nil
}

// Load implements types.MetaStore.
func (m *meta) Load(string) (types.PersistentState, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.values.State, nil
}

// CommitState implements types.MetaStore.
func (m *meta) CommitState(s types.PersistentState) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := m.values
	v.State = s
	return m.write(v)
}

// GetStable implements types.MetaStore.
func (m *meta) GetStable(key []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.values.Stable[string(key)], nil
}

// SetStable implements types.MetaStore.
func (m *meta) SetStable(key, value []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := m.values
	v.Stable = maps.Clone(v.Stable)
	v.Stable[string(key)] = value
	return m.write(v)
}

// Close implements types.MetaStore.
func (m *meta) Close() error { return m.file.Close() }
