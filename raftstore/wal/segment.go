package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// The log is a list of segments. A segment is a range of a file: a sector with its sync mark, and then a frame for each entry. A new one begins
// after each start, after a failed write, and when raft replaces entries. Each has a random salt with which its frames begin, so that
// neither leftovers nor the text of a message can be taken for a frame, and the next frame behind damage can be found.
//
// Each frame says up to which entry the segment was on disk when it was written. So do the mark, a second after the last write, and the list
// of segments. A missing entry up to there is damage. A later one is the end of a write that a crash has torn, which nobody was told about.
// Damage to the last write looks torn only if the crash came within that second.

const (
	sectorSize = 512

	// The head of a frame: salt, index, term, last entry on disk, length of the data, type, and the checksum of all that and the data.
	frameHead = 8 + 8 + 8 + 8 + 4 + 1 + 4
)

// segment is a part of the log, as the list has it.
type segment struct {
	File string

	// Start and End are the offsets in File of the sync mark, and of the end of the last known frame.
	Start, End int64

	// Salt is the random number with which each frame begins. It is 0 in a file of format 1.
	Salt uint64 `json:",omitempty"`

	// First and Last are the indexes of the entries that belong to the log. The file may have others,
	// which were compacted or replaced. An empty segment has Last == First-1.
	First, Last uint64

	// Open is set if more entries may follow Last, beyond End, because an append does not rewrite the
	// list.
	Open bool `json:",omitempty"`

	// entries locates each entry from First to Last. scan rebuilds it when the log is opened.
	entries []entryAt

	// badSector is set if scan has met a bad sector in the file.
	badSector bool
}

func (seg *segment) isLegacy() bool { return seg.Salt == 0 }

// entryAt is the place of an entry in the file of its segment.
type entryAt struct {
	offset uint32

	// size is the length in bytes, including the head. It is 0 if the entry is damaged.
	size uint32

	// head is the number of bytes before the entry's data. It varies only in format 1.
	head uint8
}

func (at entryAt) isDamaged() bool { return at.size == 0 }
func (at entryAt) end() int64      { return int64(at.offset) + int64(at.size) }

// frame is an intact entry that was found in a file.
type frame struct {
	entryAt
	index uint64

	// synced is the index up to which entries were on disk when this frame was written.
	synced uint64
}

// appendFrameHead appends the header that precedes an entry's data on disk. salt is the random number that marks the
// frames of its segment, and synced is the last entry that is known to be on disk.
func appendFrameHead(b []byte, salt, synced uint64, l *raft.Log) []byte {
	start := len(b)
	for _, n := range [...]uint64{salt, l.Index, l.Term, synced} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	b = append(binary.LittleEndian.AppendUint32(b, uint32(len(l.Data))), byte(l.Type))
	return binary.LittleEndian.AppendUint32(b, crc32.Update(crc32.Checksum(b[start:], castagnoli), castagnoli, l.Data))
}

// frameSize returns the size of the frame with this head, or 0 if it cannot be one.
func frameSize(head []byte) int {
	if len(head) < frameHead || binary.LittleEndian.Uint32(head[32:]) > MaxEntry {
		return 0
	}
	return frameHead + int(binary.LittleEndian.Uint32(head[32:]))
}

// decodeFrame decodes b into l, whose data is then a part of b, and reports whether b is one intact frame. synced is the
// last entry that was on disk when the frame was written.
func decodeFrame(b []byte, l *raft.Log) (synced uint64, ok bool) {
	const sumAt = frameHead - 4
	if len(b) < frameHead || frameSize(b) != len(b) ||
		crc32.Update(crc32.Checksum(b[:sumAt], castagnoli), castagnoli, b[frameHead:]) != binary.LittleEndian.Uint32(b[sumAt:]) {
		return 0, false
	}
	*l = raft.Log{Index: binary.LittleEndian.Uint64(b[8:]), Term: binary.LittleEndian.Uint64(b[16:]), Type: raft.LogType(b[36]), Data: b[frameHead:]}
	return binary.LittleEndian.Uint64(b[24:]), true
}

// findFrames returns the intact frames of a segment, including its sync mark, and whether a broken one follows the
// last. After damage it searches for the segment's salt, the random number with which each frame begins.
func findFrames(w *window, seg *segment) (all []frame, torn bool, err error) {
	salt := binary.LittleEndian.AppendUint64(nil, seg.Salt)
	for offset := seg.Start; seg.Open || offset < seg.End; {
		b, err := w.read(offset, frameHead)
		if len(b) < frameHead {
			return all, torn, err
		}
		if !bytes.HasPrefix(b, salt) {
			b = w.from(offset)
			skip := bytes.Index(b, salt)
			if skip < 0 {
				skip = len(b) - len(salt) + 1 // a salt may begin in the last bytes of b
			}
			offset += int64(skip)
			continue
		}
		if b, err = w.read(offset, frameSize(b)); err != nil {
			return nil, false, err
		}
		var l raft.Log
		synced, ok := decodeFrame(b, &l)
		if torn = !ok; torn {
			offset++
			continue
		}
		all = append(all, frame{entryAt{uint32(offset), uint32(len(b)), frameHead}, l.Index, synced})
		offset += int64(len(b))
	}
	return all, torn, nil
}

// scan reads the file of a segment to locate its entries, and reports damage. It returns the offset from which the entries
// may not have been synced.
func (s *Store) scan(seg *segment) (unsynced int64, err error) {
	var found []frame
	var torn bool
	var skipping skippingReader
	file, err := s.o.Disk.Open(s.logPath(seg.File), os.O_RDONLY)
	if err == nil {
		defer file.Close()
		skipping.sectors = s.sectorReader(s.relativePath("log", seg.File), file, files.WaitOnSuspect)
		w := &window{file: &skipping}
		if seg.isLegacy() {
			found, err = findLegacyFrames(w, s.o.Lazy)
		} else {
			found, torn, err = findFrames(w, seg)
		}
	}
	fileMissing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !fileMissing {
		return 0, err
	}
	// A bad sector is no torn write, so the entries behind it count. An active Raft member is stricter: it fails below
	// if the sector may hide the end of its log.
	if seg.Open && skipping.badEnd > seg.Start && len(found) > 0 && !s.mustKeepVote() {
		seg.Last = max(seg.Last, found[len(found)-1].index)
	}
	unsynced, discarded := seg.takeFrames(found)
	if skipping.badEnd > 0 {
		s.reportDamage("a part of the log cannot be read, reading on behind it", "file", seg.File, "offset", skipping.badEnd-files.SectorSize)
		seg.badSector, unsynced = true, max(unsynced, skipping.badEnd)
	}
	if seg.Open && skipping.badEnd > seg.End && s.mustKeepVote() {
		return 0, fmt.Errorf("%w: a bad sector of %s may hide entries that this member has confirmed", ErrDamaged, seg.File)
	}
	if fileMissing && len(seg.entries) == 0 { // none of its entries is known, so the loop below would report nothing
		s.reportDamage("a file of the log is missing, with all messages that it had", "file", seg.File)
	}
	if seg.Open && (torn || discarded > 0) {
		s.o.Log.Warn("the log ends with a write that a crash has cut short", "dir", s.dir, "file", seg.File, "entry", seg.Last+1)
	}
	for i, at := range seg.entries {
		if at.isDamaged() && (i == 0 || !seg.entries[i-1].isDamaged()) {
			s.reportDamage("the log is damaged, reading on behind the damage", "file", seg.File, "entry", seg.First+uint64(i))
		}
	}
	return unsynced, nil
}

// takeFrames fills in the segment's entries from the intact frames of its file. It returns the offset from which they may
// not have been synced, and how many frames it has discarded because they lie beyond the segment's end.
func (seg *segment) takeFrames(found []frame) (unsynced int64, discarded int) {
	if seg.Open { // each frame names the last entry that was synced when it was written
		for _, f := range found {
			seg.Last = max(seg.Last, f.synced)
		}
	}
	seg.entries = make([]entryAt, seg.Last+1-seg.First)
	lastSynced := seg.Last // up to here a missing entry is damage; after it, the first gap ends the log
	unsynced = seg.End
	for _, f := range found {
		switch {
		case f.index < seg.First:
			continue
		case f.index <= seg.Last:
			seg.entries[f.index-seg.First] = f.entryAt
		case f.index == seg.Last+1 && seg.Open:
			seg.entries, seg.Last = append(seg.entries, f.entryAt), f.index
		default:
			discarded++
			continue
		}
		if seg.End = max(seg.End, f.end()); f.index <= lastSynced {
			unsynced = seg.End
		}
	}
	return unsynced, discarded
}

// readEntry reads an entry from its file into l, and verifies its checksum and index.
func (s *Store) readEntry(seg *segment, at entryAt, index uint64, l *raft.Log) error {
	ok := false
	if !at.isDamaged() {
		r := s.NewReader()
		defer r.Close()
		b := make([]byte, at.size)
		if err := r.Read(Place{s.relativePath("log", seg.File), int64(at.offset)}, b); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		if seg.isLegacy() {
			_, ok = decodeLegacy(b, l)
		} else {
			_, ok = decodeFrame(b, l)
		}
	}
	if !ok || l.Index != index {
		return fmt.Errorf("entry %d: %w", index, ErrDamaged)
	}
	return nil
}

// skippingReader reads zeros in the place of bad sectors.
type skippingReader struct {
	sectors *files.SectorReader

	// badEnd is the offset at which the last bad sector ends, or 0 if none was met.
	badEnd int64
}

// ReadAt reads bad sectors as zeros without an error, and records where the last one ends.
func (r *skippingReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := r.sectors.ReadAt(b, offset)
	if !errors.Is(err, files.ErrBadSector) {
		return n, err
	}
	r.badEnd = max(r.badEnd, slices.Max(r.sectors.Bad)+files.SectorSize)
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// window reads a file in large pieces.
type window struct {
	file io.ReaderAt

	// offset and bytes are the position and the content of the piece that was read last.
	offset int64
	bytes  []byte
}

// read returns n bytes, or fewer at the end of the file. They are valid until the next call.
func (w *window) read(offset int64, n int) ([]byte, error) {
	if offset < w.offset || offset+int64(n) > w.offset+int64(len(w.bytes)) {
		size := max(n, 256<<10)
		w.offset, w.bytes = offset, slices.Grow(w.bytes[:0], size)[:size]
		got, err := w.file.ReadAt(w.bytes, offset)
		if w.bytes = w.bytes[:got]; err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	rest := w.from(offset)
	return rest[:min(n, len(rest))], nil
}

// from returns all that the last read has fetched from an offset on.
func (w *window) from(offset int64) []byte { return w.bytes[offset-w.offset:] }
