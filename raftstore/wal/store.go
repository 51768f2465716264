package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftwal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// Store is the log of one member of a raft group, with its term and its votes: a raft.LogStore and a raft.StableStore with the guards of
// this package. After a failed write it continues from the durable entries as soon as it can.
type Store struct {
	dir  string
	o    Options
	disk types.VFS
	meta *meta

	writing sync.Mutex // held while the log changes
	stale   bool       // the files may have entries after last: open them again before the next write

	salvaged []types.LogEntry // the end of a log that is only read, which raft-wal does not find

	last atomic.Uint64 // the newest durable entry
	mu   sync.RWMutex  // guards what follows
	wal  *raftwal.WAL
	// cut holds the entries that raft has removed from the end, until others are written in their place. If that write fails, raft still
	// expects to read them.
	cut []*raft.Log
}

// OpenStore opens the log in dir and creates it if there is none.
func OpenStore(dir string, o Options) (*Store, error) {
	if o.SegmentSize == 0 {
		o.SegmentSize = files.Scale(dir, defaultSegmentSize)
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	s := &Store{dir: filepath.Join(dir, "log"), o: o, disk: o.Disk}
	flush := func() error { return nil }
	if o.ReadOnly {
		s.disk = readOnlyFiles{}
	} else if o.Disk == nil {
		if err := os.MkdirAll(s.dir, 0o700); err != nil {
			return nil, err
		}
		f := newFiles(o)
		s.disk, flush = f, f.flush
	}
	var err error
	if s.meta, err = openMeta(s.disk, s.dir, flush); err == nil {
		if err = s.open(math.MaxUint64); err != nil {
			err = errors.Join(err, s.meta.Close())
		}
	}
	if errors.Is(err, raftwal.ErrCorrupt) || errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open log %s: %w", dir, err)
	}
	return s, nil
}

// sharedMeta stays open when a raftwal.WAL is closed.
type sharedMeta struct{ *meta }

func (sharedMeta) Close() error { return nil }

// open opens the files, without the entries after last. The previously open files stay readable until it succeeds.
func (s *Store) open(last uint64) error {
	filer := segment.NewFiler(s.dir, s.disk)
	if !s.o.trusting {
		if err := s.renewTail(filer, last); err != nil {
			return err
		}
	}
	w, err := raftwal.Open(s.dir, raftwal.WithMetaStore(sharedMeta{s.meta}), raftwal.WithSegmentFiler(filer),
		raftwal.WithSegmentSize(s.o.SegmentSize), raftwal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		return err
	}
	if last, err = w.LastIndex(); err != nil {
		return errors.Join(err, w.Close())
	}
	s.mu.Lock()
	old := s.wal
	s.wal = w
	if n := len(s.salvaged); n > 0 {
		last = s.salvaged[n-1].Index
	}
	s.last.Store(last)
	s.stale = false
	s.mu.Unlock()
	if old != nil {
		_ = old.Close() // whatever it could not write is dropped
	}
	return nil
}

// refresh opens the files again after a write that failed. s.writing is held.
func (s *Store) refresh() error {
	if !s.stale {
		return nil
	}
	_ = s.wal.DeleteRange(math.MaxUint64, math.MaxUint64) // deletes nothing, and waits for a change of files in the background
	if err := s.open(s.last.Load()); err != nil {
		return fmt.Errorf("open the log again: %w", err)
	}
	return nil
}

// StoreLogs implements raft.LogStore. After an error none of the entries is in the log. Without entries it only checks whether the log can
// be written again.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if err := s.refresh(); err != nil || len(logs) == 0 {
		return err
	}
	first, last := logs[0].Index, s.last.Load()
	if n := len(s.cut); n > 0 && first > s.cut[0].Index && first <= s.cut[n-1].Index+1 {
		logs = append(s.cut[:first-s.cut[0].Index:first-s.cut[0].Index], logs...)
	} else if last > 0 && first > last+1 { // a snapshot has replaced the gap and all earlier entries
		if err := s.wal.DeleteRange(0, last); err != nil {
			s.stale = true
			return fmt.Errorf("empty the log: %w", err)
		}
		s.last.Store(0)
	}
	sealed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		if len(l.Data) > MaxEntry {
			return fmt.Errorf("entry of %d bytes: %w", len(l.Data), segment.ErrTooBig)
		}
		one := *l
		one.Extensions = binary.LittleEndian.AppendUint32(nil, checksum(l))
		sealed[i] = &one
	}
	if err := s.wal.StoreLogs(sealed); err != nil {
		s.stale = true
		return fmt.Errorf("write to the log: %w", err)
	}
	s.mu.Lock()
	s.cut = nil
	s.mu.Unlock()
	s.last.Store(logs[len(logs)-1].Index)
	return nil
}

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// GetLog implements raft.LogStore. An entry that is not what was written is ErrDamaged.
func (s *Store) GetLog(index uint64, l *raft.Log) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if len(s.cut) > 0 && index >= s.cut[0].Index && index-s.cut[0].Index < uint64(len(s.cut)) {
		*l = *s.cut[index-s.cut[0].Index]
		return nil
	}
	return s.read(index, l)
}

func (s *Store) read(index uint64, l *raft.Log) (err error) {
	if len(s.salvaged) > 0 && index-s.salvaged[0].Index < uint64(len(s.salvaged)) {
		return decode(s.salvaged[index-s.salvaged[0].Index].Data, index, l)
	}
	return verify(index, l, func() error { return s.wal.GetLog(index, l) })
}

// decode reads the bytes of an entry in a segment.
func decode(b []byte, index uint64, l *raft.Log) error {
	return verify(index, l, func() error { return new(raftwal.BinaryCodec).Decode(b, l) })
}

// verify calls get, which fills in an entry, and checks the result.
func verify(index uint64, l *raft.Log, get func() error) (err error) {
	defer func() {
		if p := recover(); p != nil { // raft-wal's decoder panics on some damaged lengths
			err = fmt.Errorf("entry %d: %w: %v", index, ErrDamaged, p)
		}
	}()
	if err := get(); errors.Is(err, raftwal.ErrNotFound) || errors.Is(err, raftwal.ErrClosed) {
		return err
	} else if err != nil {
		return fmt.Errorf("entry %d: %w: %w", index, ErrDamaged, err)
	}
	sum := l.Extensions
	l.Extensions = nil
	if l.Index != index || len(sum) == 4 && binary.LittleEndian.Uint32(sum) != checksum(l) {
		return fmt.Errorf("entry %d: %w", index, ErrDamaged)
	}
	if l.Type == raft.LogCommand {
		if _, err := Unseal(l.Data); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
	}
	return nil
}

// checksum returns the checksum of an entry. Of a command's data it covers only the last four bytes, which are a checksum themselves.
func checksum(l *raft.Log) uint32 {
	b := binary.LittleEndian.AppendUint64(nil, l.Index)
	b = binary.LittleEndian.AppendUint64(b, l.Term)
	b = append(b, byte(l.Type))
	data := l.Data
	if l.Type == raft.LogCommand {
		data = data[max(0, len(data)-4):]
	}
	return crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, data)
}

// DeleteRange implements raft.LogStore: it removes the end of the log, or its beginning.
func (s *Store) DeleteRange(first, last uint64) error {
	if last < s.last.Load() {
		return s.Compact(last)
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.cutFrom(first)
}

// Compact removes the entries up to an index, which a snapshot makes needless. The newest entry always stays. Space is
// freed a file at a time.
func (s *Store) Compact(through uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	last := s.last.Load()
	if last == 0 {
		return nil
	}
	if err := s.wal.DeleteRange(0, min(through, last-1)); err != nil {
		s.stale = true
		return fmt.Errorf("compact the log: %w", err)
	}
	return nil
}

// Trim is like Compact, and also frees the space of those entries in the last file, by copying the others.
func (s *Store) Trim(through uint64) error {
	if err := s.Compact(through); err != nil {
		return err
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	s.stale = true
	return s.refresh()
}

// cutFrom removes the entries from first on. The files change only with the next write.
func (s *Store) cutFrom(first uint64) error {
	begin, err := s.wal.FirstIndex()
	if err != nil {
		return err
	}
	first = max(first, begin)
	var cut []*raft.Log
	for i := first; i <= s.last.Load(); i++ {
		var l raft.Log
		if err := s.read(i, &l); err != nil {
			return err
		}
		cut = append(cut, &l)
	}
	if len(cut) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.cut) > 0 && s.cut[0].Index == s.last.Load()+1 { // an earlier end, which could not be replaced
		cut = append(cut, s.cut...)
	}
	s.cut, s.stale = cut, true
	s.last.Store(first - 1)
	return nil
}

// FirstIndex implements raft.LogStore.
func (s *Store) FirstIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.wal.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (s *Store) LastIndex() (uint64, error) { return s.last.Load(), nil }

// Set implements raft.StableStore.
func (s *Store) Set(key, value []byte) error { return s.meta.SetStable(key, value) }

// Get implements raft.StableStore.
func (s *Store) Get(key []byte) ([]byte, error) { return s.meta.GetStable(key) }

// SetUint64 implements raft.StableStore.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.LittleEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore. A value that was never set is 0.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	if err != nil || len(b) != 8 {
		return 0, err
	}
	return binary.LittleEndian.Uint64(b), nil
}

// Close closes the files. Entries that Lazy has not synced yet are synced.
func (s *Store) Close() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	err := errors.Join(s.wal.Close(), s.meta.flush())
	if err == nil && !s.stale {
		_ = s.meta.noteClosed(s.last.Load()) // without it the log counts as crashed
	}
	return errors.Join(err, s.meta.Close())
}
