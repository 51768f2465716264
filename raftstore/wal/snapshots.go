package wal

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// A snapshot is a directory with its content and its description, as raft's own store writes them. It counts from the moment that it has a
// description. The content may stay without one, while it holds messages.
const (
	contentName     = "state.bin"
	descriptionName = "meta.json"
)

var ecma = crc64.MakeTable(crc64.ECMA)

// Snapshot describes the state after the entry at its Index.
type Snapshot struct {
	raft.SnapshotMeta

	// CRC is the checksum of the content.
	CRC []byte

	// Check is the checksum of the other stored fields. It is 0 in format 1.
	Check uint32 `json:",omitempty"`

	// File names the file with the content, relative to the store's directory.
	File string `json:"-"`

	// stamp is the last part of the id, about the Unix milliseconds of its creation. It orders
	// snapshots of the same index.
	stamp int64

	// damaged is set if the description or the content was found corrupt or missing. Open then fails.
	damaged bool
}

func (snap Snapshot) checksum() uint32 {
	snap.Check = 0
	b, _ := json.Marshal(snap)               // cannot fail
	return crc32.Checksum(b, castagnoli) | 1 // never 0, which means that there is no checksum
}

func newestFirst(a, b Snapshot) int {
	return cmp.Or(cmp.Compare(b.Index, a.Index), cmp.Compare(b.stamp, a.stamp))
}

// snapshotNamed returns what its id says about a snapshot.
func (s *Store) snapshotNamed(id string) (snap Snapshot, ok bool) {
	snap.ID, snap.File = id, s.relativePath("snapshots", id, contentName)
	_, err := fmt.Sscanf(id, "%d-%d-%d", &snap.Term, &snap.Index, &snap.stamp)
	return snap, err == nil && path.Ext(id) != ".tmp"
}

// expectSnapshot checks that the snapshot which the state file names, or a later one, was found. If not, it adds the
// missing snapshot to the list, marked as damaged.
func (s *Store) expectSnapshot(id string) {
	snap, ok := s.snapshotNamed(id)
	if !ok || (len(s.snapshots) > 0 && newestFirst(s.snapshots[0], snap) <= 0) {
		return
	}
	snap.damaged = true
	s.snapshots, s.lastStamp = slices.Insert(s.snapshots, 0, snap), max(s.lastStamp, snap.stamp)
	s.reportDamage("a snapshot is missing", "snapshot", id)
}

// recordNewestSnapshot saves the id of the newest snapshot in the state file. After an error the next commit saves it.
func (s *Store) recordNewestSnapshot() {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	_ = s.commit(s.segments, s.stable) // every commit includes that id
}

// listSnapshots loads the descriptions of the snapshots, newest first. It skips a snapshot without a description, and
// marks one with an invalid description as damaged.
func (s *Store) listSnapshots() error {
	dirs, err := s.o.Disk.List(s.path(s.relativePath("snapshots")))
	for _, d := range dirs {
		named, ok := s.snapshotNamed(d.Name)
		if !ok {
			continue
		}
		s.lastStamp = max(s.lastStamp, named.stamp)
		text, err := s.readFile(s.relativePath("snapshots", d.Name, descriptionName))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil && !errors.Is(err, files.ErrBadSector) {
			return err
		}
		snap := Snapshot{File: named.File, stamp: named.stamp}
		readable := json.Unmarshal(text, &snap) == nil && snap.Version == raft.SnapshotVersionMax
		fitsName := snap.ID == named.ID && snap.Index == named.Index && snap.Term == named.Term
		if !readable || !fitsName || (snap.Check != 0 && snap.Check != snap.checksum()) {
			snap = named
			snap.damaged = true
			s.reportDamage("damaged snapshot found", "snapshot", snap.ID)
		}
		s.snapshots = append(s.snapshots, snap)
	}
	slices.SortFunc(s.snapshots, newestFirst)
	// A process may have been killed before it synced that it had added or removed a description. A
	// power cut could otherwise bring one back after its content is gone.
	for _, d := range dirs {
		if err == nil && d.IsDir && !s.o.ReadOnly {
			err = s.o.Disk.SyncDir(s.path(s.relativePath("snapshots", d.Name)))
		}
	}
	return err
}

// Snapshots returns the snapshots, damaged ones included, the newest first. The caller must not change the list.
func (s *Store) Snapshots() []Snapshot {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.snapshots
}

// List implements raft.SnapshotStore.
func (s *Store) List() (all []*raft.SnapshotMeta, err error) {
	for _, snap := range s.Snapshots() {
		all = append(all, &snap.SnapshotMeta)
	}
	return all, nil
}

// Open implements raft.SnapshotStore. If the content is damaged, the reader returns ErrDamaged in the place of its last bytes.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	all := s.Snapshots()
	i := slices.IndexFunc(all, func(snap Snapshot) bool { return snap.ID == id })
	if i < 0 {
		return nil, nil, fmt.Errorf("snapshot %s: %w", id, fs.ErrNotExist)
	}
	snap := all[i]
	if snap.damaged {
		return nil, nil, fmt.Errorf("snapshot %s: %w", id, ErrDamaged)
	}
	file, err := s.o.Disk.Open(s.path(snap.File), os.O_RDONLY)
	if err = s.unlessHidden(err); errors.Is(err, fs.ErrNotExist) {
		err = s.markDamaged(id)
	}
	if err != nil {
		return nil, nil, err
	}
	meta := snap.SnapshotMeta
	content := s.sectorReader(snap.File, file, files.WaitOnSuspect)
	return &meta, &checkedReader{Closer: file, file: content, store: s, snap: snap, sum: crc64.New(ecma)}, nil
}

// markDamaged reports a damaged snapshot once, and returns the error for its readers.
func (s *Store) markDamaged(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.snapshots, func(snap Snapshot) bool { return snap.ID == id && !snap.damaged }); i >= 0 {
		s.snapshots = slices.Clone(s.snapshots)
		s.snapshots[i].damaged = true
		s.reportDamage("damaged snapshot found", "snapshot", id)
	}
	return fmt.Errorf("snapshot %s: %w", id, ErrDamaged)
}

// checkedReader reads the content of a snapshot, and verifies its checksum before it returns the last bytes.
type checkedReader struct {
	io.Closer
	file  io.ReaderAt
	store *Store
	snap  Snapshot

	// sum is the checksum of the bytes before offset.
	sum hash.Hash64

	offset int64

	// err is returned by all further reads. It is io.EOF after an intact end.
	err error
}

func (r *checkedReader) Read(b []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	b = b[:max(0, min(int64(len(b)), r.snap.Size-r.offset))]
	n, err := r.file.ReadAt(b, r.offset)
	r.offset += int64(n)
	_, _ = r.sum.Write(b[:n]) // never fails
	switch atEnd := r.offset >= r.snap.Size; {
	case errors.Is(err, files.ErrBadSector):
		r.err = r.store.markDamaged(r.snap.ID)
	case n < len(b) && !errors.Is(err, io.EOF):
		r.err = fmt.Errorf("%w: %w", ErrUnreadable, err)
	case n < len(b) || (atEnd && !bytes.Equal(r.sum.Sum(nil), r.snap.CRC)):
		r.err = r.store.markDamaged(r.snap.ID)
	case atEnd:
		r.err = io.EOF
		fallthrough
	default:
		return n, nil
	}
	return 0, r.err
}

// Save stores a snapshot for a log that is not replicated by raft. write produces the state after the entry at index.
func (s *Store) Save(index uint64, write func(io.Writer) error) error {
	const term, membersIndex = 1, 1 // such a log has no elections and no members
	sink, err := s.Create(raft.SnapshotVersionMax, index, term, raft.Configuration{}, membersIndex, nil)
	if err != nil {
		return err
	}
	if err := write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Create implements raft.SnapshotStore.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	s.mu.Lock()
	s.lastStamp = max(s.lastStamp+1, time.Now().UnixMilli())
	snap := Snapshot{stamp: s.lastStamp}
	id := fmt.Sprintf("%d-%d-%d", term, index, snap.stamp)
	snap.SnapshotMeta = raft.SnapshotMeta{Version: version, ID: id, Index: index, Term: term, Configuration: members, ConfigurationIndex: membersIndex}
	snap.File = s.relativePath("snapshots", id, contentName)
	s.unsaved[id] = true
	s.mu.Unlock()
	w := &sink{store: s, snap: snap, sum: crc64.New(ecma)}
	err := s.makeDir(path.Dir(snap.File))
	if err == nil {
		w.file, err = s.o.Disk.Open(s.path(snap.File), os.O_RDWR|os.O_CREATE)
	}
	if err != nil {
		w.end()
		return nil, fmt.Errorf("create a snapshot: %w", err)
	}
	w.out = bufio.NewWriterSize(io.MultiWriter(io.NewOffsetWriter(w.file, 0), w.sum), 256<<10)
	return w, nil
}

// sink writes a snapshot. What a failed one leaves is removed like any file that is not needed.
type sink struct {
	store *Store
	snap  Snapshot

	// file is nil after Close or Cancel.
	file files.Handle

	// out writes to both file and sum.
	out *bufio.Writer

	sum hash.Hash64
}

func (w *sink) ID() string { return w.snap.ID }

func (w *sink) Write(b []byte) (int, error) {
	w.snap.Size += int64(len(b))
	return w.out.Write(b)
}

// end closes the snapshot's file, and stops protecting it from removal as one that is being written.
func (w *sink) end() {
	if w.file != nil {
		_ = w.file.Close()
	}
	w.file = nil
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	delete(w.store.unsaved, w.snap.ID)
}

func (w *sink) Cancel() error {
	if w.file == nil {
		return nil
	}
	w.end()
	return w.store.Remove(w.snap.File)
}

var errOvertaken = errors.New("there is a later snapshot by now")

// Close syncs the snapshot, and then makes it valid by writing its description.
func (w *sink) Close() error {
	if w.file == nil {
		return nil
	}
	defer w.end()
	s, snap := w.store, w.snap
	err := w.out.Flush()
	if err == nil {
		// The log is synced too, because the snapshot refers to places in it.
		err = errors.Join(w.file.Sync(), s.Sync(), s.o.Disk.SyncDir(s.path(path.Dir(snap.File))))
	}
	if all := s.Snapshots(); err == nil && len(all) > 0 && all[0].Index > snap.Index {
		err = errOvertaken
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write a snapshot: %w", err), w.Cancel())
	}
	snap.CRC = w.sum.Sum(nil)
	if err := s.writeDescription(snap); err != nil {
		return err
	}
	s.recordNewestSnapshot()
	return nil
}

// writeDescription writes the description of a snapshot, and lists it.
func (s *Store) writeDescription(snap Snapshot) error {
	snap.Check = snap.checksum()
	text, _ := json.Marshal(snap) // cannot fail
	err := s.replaceFile(path.Join(path.Dir(snap.File), descriptionName), text)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.failedSnapshots = append(s.failedSnapshots, snap) // the description may have reached the disk despite the error
		return fmt.Errorf("write a snapshot: %w", err)
	}
	s.snapshots = slices.SortedFunc(slices.Values(append([]Snapshot{snap}, s.snapshots...)), newestFirst)
	return nil
}

// RemoveSnapshot takes a snapshot out of the list. The file with its content stays.
func (s *Store) RemoveSnapshot(snap Snapshot) error {
	dir := path.Dir(snap.File)
	if err := s.Remove(path.Join(dir, descriptionName)); err != nil {
		return err
	}
	if err := s.o.Disk.SyncDir(s.path(dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	same := func(other Snapshot) bool { return other.ID == snap.ID }
	s.snapshots = slices.DeleteFunc(slices.Clone(s.snapshots), same)
	s.failedSnapshots = slices.DeleteFunc(slices.Clone(s.failedSnapshots), same)
	return nil
}
