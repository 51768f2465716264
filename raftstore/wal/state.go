package wal

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// format is the format of all files of a journal. A release refuses a higher one.
const format = 2

const (
	stateName = "state"
	slotSize  = 64 << 10
	copySize  = slotSize / 2
	slotHead  = 16 // length, checksum, version
)

// stateFile has two slots. A version is written and synced to one and then to the other, and counts only after both. So one slot is intact
// whatever a crash does, and a lost slot brings back neither an older vote nor a shorter log. A slot has its content twice. The file never
// grows, so a full disk cannot prevent a write.
type stateFile struct {
	file files.Handle

	// version rises with each write. The intact copy with the highest one counts.
	version uint64

	// writeFailed is set if the last write failed. It may be on disk all the same, so no log file may
	// be removed until a write succeeds.
	writeFailed bool

	// unmirrored is set while only one slot has this version, so that its two copies are synced one
	// by one.
	unmirrored bool
}

// savedState is the content of a slot.
type savedState struct {
	Format   int
	Segments []segment

	// Stable holds the values of raft.StableStore, such as the term and the vote, and compactedKey.
	Stable map[string][]byte

	// Snapshot is the id of the newest snapshot, so that its loss is noticed.
	Snapshot string `json:",omitempty"`

	// Mirrored is set if the writer keeps each version in both slots. See checkUnmirrored.
	Mirrored bool `json:",omitempty"`
}

// openState reads the state file, which has the list of segments, the term and the vote, or creates it for a new log.
// It uses the newest intact copy in the file and, unless the store is read-only, writes that back to repair the others.
func (s *Store) openState() (saved savedState, err error) {
	dir, flags := s.logDir(), os.O_RDONLY
	if !s.o.ReadOnly {
		if err := s.o.Disk.MakeDir(dir); err != nil {
			return saved, err
		}
		flags = os.O_RDWR | os.O_CREATE
	}
	listed, err := s.o.Disk.List(dir)
	if err != nil {
		return saved, err
	}
	hasEntries := slices.ContainsFunc(listed, func(e files.Entry) bool { return isLogFile(e.Name) })
	onSuspect := files.WaitOnSuspect
	if !hasEntries && len(s.snapshots) == 0 && !s.mustKeepVote() {
		// A new log has nothing to lose, and no other data that could tell a bad sector from a disk that is away.
		onSuspect = files.SkipOnSuspect
	}
	var copies stateCopies
	if s.state.file, err = s.o.Disk.Open(s.logPath(stateName), flags); err == nil {
		copies, err = readCopies(s.sectorReader(s.relativePath("log", stateName), s.state.file, onSuspect))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return saved, err
	}
	newest := copies.newest()
	if newest.data == nil {
		if hasEntries || (len(s.snapshots) > 0 && s.mustKeepVote()) {
			return saved, errStateLost
		}
		return saved, s.createState(dir)
	}
	s.state.version = newest.version
	if saved, err = decodeState(newest.data); err != nil {
		return saved, err
	}
	if !saved.Mirrored {
		if err := s.checkUnmirrored(&copies, saved); err != nil {
			return saved, err
		}
		s.state.unmirrored = true
	}
	if saved.Format == format && copies.hasDamage(newest, saved.Mirrored) {
		s.reportDamage("a part of the state of the log is damaged, using its copy", "file", stateName)
	}
	if s.o.ReadOnly {
		return saved, nil
	}
	return saved, s.rewriteState(&copies, saved.Mirrored)
}

// rewriteState writes the newest copy back to its slot, because data that can be read may not be on disk yet. If the
// state is mirrored, that is, kept in both slots, it also repairs the other slot.
func (s *Store) rewriteState(copies *stateCopies, mirrored bool) error {
	_ = s.state.file.Reserve(0, 2*slotSize) // the file may have been truncated
	newest := copies.newest()
	ownSlot, otherSlot := newest.version%2, (newest.version+1)%2
	err := s.state.writeSlot(ownSlot, newest.version, newest.data)
	if err == nil && mirrored && !copies.allAre(newest) {
		err = s.state.writeSlot(otherSlot, newest.version, newest.data)
	}
	if err != nil {
		return err
	}
	return s.o.Disk.SyncDir(s.logDir())
}

var errStateLost = fmt.Errorf("%w: file %s cannot be read", ErrDamaged, stateName)

// mustKeepVote reports whether the log is opened to take part in raft, and so must fail to open if it may have lost a
// vote.
func (s *Store) mustKeepVote() bool { return s.o.Member && !s.o.ReadOnly && !s.o.Salvage }

// createState prepares the state file of a new log. If there are snapshots already, an earlier log was lost.
func (s *Store) createState(dir string) error {
	if len(s.snapshots) > 0 {
		s.reportDamage("the log is missing, going on from the last snapshot")
	}
	if s.o.ReadOnly {
		return nil
	}
	_ = s.state.file.Reserve(0, 2*slotSize) // some file systems cannot reserve space
	return s.o.Disk.SyncDir(dir)
}

func decodeState(data []byte) (saved savedState, err error) {
	if err := json.Unmarshal(data, &saved); err != nil {
		return saved, fmt.Errorf("file %s of the log: %w", stateName, err)
	}
	if saved.Format > format {
		return saved, fmt.Errorf("the log has format %d, this release reads up to %d: %w", saved.Format, format, files.ErrNewerFormat)
	}
	if saved.Format < format {
		return decodeLegacyState(data)
	}
	return saved, nil
}

// readCopies reads the file. A missing end and bad sectors read as zeros.
func readCopies(file io.ReaderAt) (all stateCopies, err error) {
	b := make([]byte, 2*slotSize)
	if _, err := file.ReadAt(b, 0); err != nil && !errors.Is(err, files.ErrBadSector) && !errors.Is(err, io.EOF) {
		return all, err
	}
	for i := range all {
		all[i] = decodeCopy(b[i*copySize:])
	}
	return all, nil
}

// stateCopy is half of a slot.
type stateCopy struct {
	// version is what the copy's head says, even if the copy is broken.
	version uint64

	data []byte // nil unless it is intact

	// sector is the copy's first sector, by which hasDamage tells a torn write from damage.
	sector []byte
}

// decodeCopy parses one copy of the state: length, checksum, version and data. data stays nil if the checksum is wrong.
func decodeCopy(b []byte) stateCopy {
	c := stateCopy{version: binary.LittleEndian.Uint64(b[8:]), sector: b[:sectorSize]}
	end := slotHead + int64(binary.LittleEndian.Uint32(b))
	if end <= int64(len(b)) && crc32.Checksum(b[8:end], castagnoli) == binary.LittleEndian.Uint32(b[4:]) {
		c.data = b[slotHead:end]
	}
	return c
}

// stateCopies holds the copies in the order of the file.
type stateCopies [4]stateCopy

// newest returns the newest intact copy, or one without data.
func (all *stateCopies) newest() (newest stateCopy) {
	for _, c := range all {
		if c.data != nil && c.version > newest.version {
			newest = c
		}
	}
	return newest
}

// allAre reports whether all copies are intact, and have the version of want.
func (all *stateCopies) allAre(want stateCopy) bool {
	return !slices.ContainsFunc(all[:], func(c stateCopy) bool { return c.data == nil || c.version != want.version })
}

// hasDamage reports whether a copy of the state is broken in a way that a crash cannot explain. A torn write leaves
// each sector whole, so a torn copy begins exactly like the newest version, or names a version next to it.
func (all *stateCopies) hasDamage(newest stateCopy, mirrored bool) bool {
	maxAge := uint64(2) // how many versions a torn copy may lag; unmirrored, a slot gets only every second version
	if mirrored {
		maxAge = 1
	}
	n := min(sectorSize, slotHead+len(newest.data))
	return slices.ContainsFunc(all[:], func(c stateCopy) bool {
		switch {
		case c.data != nil:
			return false
		case c.version == newest.version && bytes.Equal(c.sector[:slotHead], newest.sector[:slotHead]):
			return !bytes.Equal(c.sector[:n], newest.sector[:n]) // a crash cannot write a head without its sector
		case c.version == newest.version && n < sectorSize:
			return bytes.Equal(c.sector[slotHead:n], newest.data) // the same data must have the same length and checksum
		}
		return c.version > newest.version+1 || c.version+maxAge < newest.version
	})
}

// write stores the next version of the state in both slots, one after the other.
func (f *stateFile) write(saved savedState) error {
	data, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	if slotHead+len(data) > copySize {
		return fmt.Errorf("the log has %d segments, more than its list of them can hold", len(saved.Segments))
	}
	next := f.version + 1
	err = f.writeSlot(next, next, data)
	if err == nil {
		f.unmirrored = false
		f.version = next // if the following write tears its slot, the next version goes there first and spares this one
		err = f.writeSlot(next+1, next, data)
	}
	f.writeFailed = err != nil
	return err
}

// writeSlot writes two checksummed copies of a version of the state into one half of the file, and syncs them. It uses
// the first half if turn is even, and otherwise the second.
func (f *stateFile) writeSlot(turn, version uint64, data []byte) error {
	b := make([]byte, slotHead, slotHead+len(data))
	binary.LittleEndian.PutUint32(b, uint32(len(data)))
	binary.LittleEndian.PutUint64(b[8:], version)
	b = append(b, data...)
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	for _, offset := range []int64{copySize, 0} {
		if int(offset)+len(b) > slotSize { // a long list of format 1 leaves no room for a second copy
			continue
		}
		err := f.writeCopy(b, int64(turn%2)*slotSize+offset)
		if err == nil && f.unmirrored { // no other slot has the state, so a crash must not tear both copies
			err = f.file.Sync()
		}
		if err != nil {
			return err
		}
	}
	return f.file.Sync()
}

// writeCopy writes b. After an I/O error it pads b to whole sectors, because only such a write replaces a bad sector.
func (f *stateFile) writeCopy(b []byte, offset int64) error {
	_, err := f.file.WriteAt(b, offset)
	if files.IOError(err) {
		whole := make([]byte, (len(b)+files.SectorSize-1)/files.SectorSize*files.SectorSize)
		copy(whole, b)
		_, err = f.file.WriteAt(whole, offset)
	}
	return err
}
