package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/hashicorp/raft"
	raftwal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// raft-wal takes the first frame that it cannot read for the end of the last segment. That is right after a write that a crash has torn,
// and wrong after damage. So the bytes behind that end are searched for entries, each of which has its index and a checksum. They count if
// it is certain that the bad bytes had been synced:
//
//   - the log was closed in order, and has noted its last entry then; or
//   - a later write follows, and each write was synced before the next one began.
//
// That leaves damage to the last write before a crash, and with Options.Lazy any damage to the last segment after a crash, looking torn.

// A segment has a header, and frames that begin at multiples of eight bytes with a type and a length.
const (
	segmentHeader = 32
	frameHead     = 8
	smallestEntry = 32 // bytes of a frame, at least
	entryTrailer  = 32 // bytes after the data of an entry, at most
)

// closedKey names the stable value with the id of the last segment and its last entry, when the log was closed. Each opening makes a
// new segment, so that the value no longer applies.
const closedKey = "closed"

// noteClosed records that a segment has all entries up to last on disk.
func (m *meta) noteClosed(last uint64) error {
	state, _ := m.Load("")
	if len(state.Segments) == 0 {
		return nil
	}
	id := state.Segments[len(state.Segments)-1].ID
	return m.SetStable([]byte(closedKey), binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, id), last))
}

// closedAt returns the last entry that a segment had when it was closed, or 0.
func (m *meta) closedAt(id uint64) uint64 {
	if b, _ := m.GetStable([]byte(closedKey)); len(b) == 16 && binary.LittleEndian.Uint64(b) == id {
		return binary.LittleEndian.Uint64(b[8:])
	}
	return 0
}

// salvage returns the entries of a segment that follow those that raft-wal has found in it, with one that reads as damaged in the place of
// each that is lost. It returns none after a torn write.
func (s *Store) salvage(info types.SegmentInfo, found types.SegmentWriter) ([]types.LogEntry, error) {
	file, err := s.disk.OpenReader(s.dir, segment.FileName(info))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	last, offset := max(found.LastIndex(), info.BaseIndex-1), uint32(segmentHeader)
	if at, err := found.(*segment.Writer).OffsetForFrame(last); err == nil {
		offset = at
	}
	behind, laterWrite, err := findEntries(file, int64(offset), last)
	if err != nil {
		return nil, err
	}
	synced := s.meta.closedAt(info.ID)
	if laterWrite && !s.o.Lazy {
		synced = max(synced, behind[len(behind)-1].Index)
	}
	var all []types.LogEntry
	for index := last + 1; index <= synced; index++ {
		if len(behind) > 0 && behind[0].Index == index {
			all, behind = append(all, behind[0]), behind[1:]
		} else {
			all = append(all, lostEntry(index))
		}
	}
	return all, nil
}

// lostEntry returns an entry that reads as ErrDamaged, because it lacks its checksum.
func lostEntry(index uint64) types.LogEntry {
	var b bytes.Buffer
	_ = new(raftwal.BinaryCodec).Encode(&raft.Log{Index: index, Type: raft.LogCommand}, &b) // a buffer takes everything
	return types.LogEntry{Index: index, Data: b.Bytes()}
}

// findEntries returns the intact entries after last that a segment has from an offset on, and whether a write began with one of them that
// is not the next.
func findEntries(file io.ReaderAt, offset int64, last uint64) (all []types.LogEntry, laterWrite bool, err error) {
	w := window{file: file}
	newest, newestAt, afterCommit := last, offset, false
	for ; ; offset += frameHead {
		head, err := w.read(offset, frameHead)
		if len(head) < frameHead {
			return all, laterWrite, err
		}
		kind, length := binary.LittleEndian.Uint32(head), int(binary.LittleEndian.Uint32(head[4:]))
		beginsWrite := afterCommit
		if afterCommit = kind == uint32(segment.FrameCommit); kind != uint32(segment.FrameEntry) || length > segment.MaxEntrySize {
			continue
		}
		start, err := w.read(offset+frameHead, min(length, 4*binary.MaxVarintLen64))
		if err != nil {
			return nil, false, err
		}
		index, ok := entryIndex(start, length)
		if !ok || index < newest || index > newest+1+uint64(offset-newestAt)/smallestEntry {
			continue
		}
		data, err := w.read(offset+frameHead, length)
		if err != nil {
			return nil, false, err
		}
		if index > newest && decode(data, index, new(raft.Log)) == nil {
			all = append(all, types.LogEntry{Index: index, Data: slices.Clone(data)})
			newest, newestAt, laterWrite = index, offset, laterWrite || beginsWrite && index > last+1
		}
		offset += int64(length+frameHead-1) / frameHead * frameHead // also if it is torn: a message in it may look like frames
	}
}

// entryIndex returns the index from the first bytes of an entry, and whether the length in them fits that of its frame.
func entryIndex(start []byte, frameLength int) (index uint64, ok bool) {
	var fields [4]uint64 // index, term, type and length of the data
	rest := uint64(frameLength)
	for i := range fields {
		value, n := binary.Uvarint(start)
		if n <= 0 {
			return 0, false
		}
		fields[i], start, rest = value, start[n:], rest-uint64(n)
	}
	return fields[0], fields[3] < rest && rest-fields[3] <= entryTrailer
}

// window reads a file in large pieces.
type window struct {
	file   io.ReaderAt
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
	rest := w.bytes[offset-w.offset:]
	return rest[:min(n, len(rest))], nil
}
