package wal

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

const dataDir = "data"

// Place is a position in a file.
type Place struct {
	// File is relative to the store's directory.
	File string

	Offset int64
}

// sectorReader returns a reader that tells bad sectors from transient errors. A read-only store takes a failing sector
// for bad at once: it changes no file, so a wrong guess loses no data.
func (s *Store) sectorReader(name string, file io.ReaderAt, onSuspect files.SuspectPolicy) *files.SectorReader {
	if s.o.ReadOnly {
		onSuspect = files.SkipOnSuspect
	}
	return &files.SectorReader{Disk: files.On(s.o.Disk), Path: s.path(name), File: file, Root: s.dir, Suspects: s.o.Suspects, OnSuspect: onSuspect}
}

// Uncache makes the next reads of all files come from the disk, as far as that is possible.
func (s *Store) Uncache() {
	all, _ := s.Files()
	for _, f := range all {
		_ = files.On(s.o.Disk).Uncache(s.path(f.Name))
	}
}

// Reader reads from the files of a store, and keeps the last few open. One goroutine uses it.
type Reader struct {
	store *Store
	open  map[string]files.Handle

	// blocks caches parts of files. It is nil unless NewDenseReader made the reader.
	blocks blocks
}

// NewReader returns a Reader, which has to be closed.
func (s *Store) NewReader() *Reader { return &Reader{store: s, open: map[string]files.Handle{}} }

// Read fills b with the bytes at a place. It returns ErrDamaged if they are gone for good, and ErrUnreadable after any other error.
func (r *Reader) Read(at Place, b []byte) (err error) {
	const maxOpen = 8
	file := r.open[at.File]
	if file == nil {
		if len(r.open) == maxOpen {
			r.Close()
		}
		file, err = r.store.openStored(at.File)
	}
	if err == nil {
		r.open[at.File] = file
		if r.blocks.read(file, at, b) {
			return nil
		}
		var n int
		n, err = r.store.sectorReader(at.File, file, files.FailOnSuspect).ReadAt(b, at.Offset)
		if n == len(b) && !errors.Is(err, files.ErrBadSector) {
			return nil
		}
	}
	kind := ErrUnreadable
	if errors.Is(err, io.EOF) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, files.ErrBadSector) {
		kind = ErrDamaged
	}
	return fmt.Errorf("%w: read %d bytes at %d of %s: %w", kind, len(b), at.Offset, at.File, err)
}

// Close closes the files. The reader can be used again.
func (r *Reader) Close() {
	for _, file := range r.open {
		_ = file.Close() // it was only read
	}
	clear(r.open)
}

// DataFile is a file for bytes that are not in the log. After an error it must not be written again.
type DataFile struct {
	Name string

	// Size counts all appended bytes, also those that are still buffered.
	Size int64

	store *Store
	file  files.Handle

	// out buffers the appends. It is nil if there was none since the last Sync.
	out *bufio.Writer

	// dirSynced is set once Sync has synced the directory, which makes the file's name durable.
	dirSynced bool
}

// CreateData creates a data file, with a name that no other has had.
func (s *Store) CreateData() (*DataFile, error) {
	if err := s.makeDir(dataDir); err != nil {
		return nil, err
	}
	name := path.Join(dataDir, fmt.Sprintf("%016x.dat", random()))
	file, err := s.o.Disk.Open(s.path(name), os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	return &DataFile{Name: name, store: s, file: file}, nil
}

// Append adds bytes and returns their place. They can be read after Sync.
func (f *DataFile) Append(b []byte) (Place, error) {
	if f.out == nil {
		f.out = bufio.NewWriterSize(io.NewOffsetWriter(f.file, f.Size), 128<<10)
	}
	at := Place{f.Name, f.Size}
	f.Size += int64(len(b))
	_, err := f.out.Write(b)
	return at, err
}

// Full reports whether the file has the size at which another one should begin.
func (f *DataFile) Full() bool { return f.Size >= f.store.FileSize() }

// Sync returns when all bytes are on disk.
func (f *DataFile) Sync() error {
	if f.out == nil {
		return nil
	}
	err := f.out.Flush()
	if f.out = nil; err == nil {
		err = f.file.Sync()
	}
	if err == nil && !f.dirSynced {
		f.dirSynced, err = true, f.store.o.Disk.SyncDir(f.store.path(dataDir))
	}
	return err
}

// Close closes the file without a sync.
func (f *DataFile) Close() error { return f.file.Close() }

// noteName is a small file that the journal may have beside the others.
const noteName = "fetched"

// Note returns what SetNote has stored, or nil if that is missing or damaged.
func (s *Store) Note() []byte {
	b, _ := s.readFile(noteName)
	b, _ = Unseal(b)
	return b
}

// SetNote stores b in a small file, or removes the file if b is empty. A replica notes there which messages of a
// snapshot it has fetched, so that it can resume after a restart.
func (s *Store) SetNote(b []byte) error {
	if len(b) > 0 {
		return s.replaceFile(noteName, Seal(b))
	}
	return errors.Join(s.Remove(noteName), s.o.Disk.SyncDir(s.dir))
}

func (s *Store) readFile(name string) ([]byte, error) {
	return s.sectorReader(name, nil, files.WaitOnSuspect).ReadFile()
}

// replaceFile writes a small file in one step.
func (s *Store) replaceFile(name string, content []byte) error {
	file, err := s.o.Disk.Open(s.path(name+".tmp"), os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(content, 0); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = s.o.Disk.Rename(s.path(name+".tmp"), s.path(name))
	}
	if err != nil {
		return err
	}
	return s.o.Disk.SyncDir(s.path(path.Dir(name)))
}

// File describes a file that may hold messages.
type File struct {
	Name string
	Size int64
	Role Role

	// Reserved is the part of Size that is preallocated for the next entries.
	Reserved int64
}

// Role says what the store itself needs a file for.
type Role int

const (
	Unused     Role = iota // nothing: it may be removed unless the journal has messages there
	InLog                  // it has entries of the log
	InSnapshot             // it is the content of a snapshot
)

func isLogFile(name string) bool { return path.Ext(name) == ".log" || path.Ext(name) == ".wal" }

// Files lists the log files, the data files and the files of snapshots. The store never needs an Unused file again.
func (s *Store) Files() (all []File, err error) {
	list := func(dir string, wanted func(name string) bool) {
		found, listErr := s.o.Disk.List(s.path(dir))
		err = errors.Join(err, listErr)
		for _, e := range found {
			if !e.IsDir && wanted(e.Name) {
				all = append(all, File{Name: path.Join(dir, e.Name), Size: e.Size})
			}
		}
	}
	list(s.relativePath("log"), isLogFile)
	list(dataDir, func(name string) bool { return path.Ext(name) == ".dat" })
	dirs, listErr := s.o.Disk.List(s.path(s.relativePath("snapshots")))
	for _, d := range dirs {
		if d.IsDir {
			list(s.relativePath("snapshots", d.Name), func(string) bool { return true })
		}
	}
	if err = errors.Join(err, listErr, s.resolveFailedWrites()); err != nil {
		return nil, err
	}
	roles, end := s.roles() // after the listing, so that a new file has its role
	for i, f := range all {
		all[i].Role = max(roles[f.Name], roles[path.Dir(f.Name)]) // a directory's role covers its files
		if f.Name == end.File {
			all[i].Reserved = max(f.Size-end.Offset, 0)
		}
	}
	return all, nil
}

// resolveFailedWrites undoes the writes of snapshots and of the state that failed but may be on disk all the same. They
// may refer to files, which must not be removed before.
func (s *Store) resolveFailedWrites() (err error) {
	s.mu.RLock()
	failed := s.failedSnapshots
	s.mu.RUnlock()
	for _, snap := range failed {
		err = errors.Join(err, s.RemoveSnapshot(snap))
	}
	return errors.Join(err, s.Compact(0, 0)) // removes nothing, and rewrites the state if its last write failed
}

// roles returns which files and directories the log or a snapshot uses, and where the next entry will be written. While
// the list of segments on disk is uncertain, all log files count as used.
func (s *Store) roles() (roles map[string]Role, end Place) {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.mu.RLock()
	defer s.mu.RUnlock()
	roles = map[string]Role{}
	if s.state.writeFailed || s.closed {
		roles[s.relativePath("log")] = InLog
	}
	if s.tail != nil {
		end = Place{File: s.relativePath("log", s.tail.name), Offset: s.tail.end}
		roles[end.File] = InLog
	}
	for _, seg := range s.segments {
		roles[s.relativePath("log", seg.File)] = InLog
	}
	for _, snap := range slices.Concat(s.snapshots, s.failedSnapshots) {
		roles[path.Dir(snap.File)] = InSnapshot
	}
	for id := range s.unsaved {
		roles[s.relativePath("snapshots", id)] = InSnapshot
	}
	return roles, end
}

// Remove removes a file, and the directory of a snapshot with its last one.
func (s *Store) Remove(name string) error {
	if err := s.o.Disk.Remove(s.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if dir := path.Dir(name); path.Dir(dir) == s.relativePath("snapshots") {
		_ = s.o.Disk.Remove(s.path(dir)) // fails unless it is empty
	}
	return nil
}

// Check reads all entries and snapshots, and ignores errors, because the reads themselves report damage. It calls pause
// with the bytes that it has read, and ends when pause returns false.
func (s *Store) Check(pause func(bytes int) bool) {
	first, last := s.Range()
	for index := max(first, 1); index <= last; index++ {
		var l raft.Log
		if _ = s.readFromDisk(index, &l); !pause(len(l.Data) + EntryOverhead) {
			return
		}
	}
	b := make([]byte, 256<<10)
	for _, snap := range s.Snapshots() {
		_, content, err := s.Open(snap.ID)
		if err != nil {
			continue
		}
		for n := 0; err == nil && pause(n); {
			n, err = content.Read(b)
		}
		_ = content.Close()
	}
}
