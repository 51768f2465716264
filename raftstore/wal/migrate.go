package wal

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// This file reads what earlier releases wrote: format 1 (0.2), and a state that is not mirrored (0.2 and 0.3). Opening
// a log rewrites its state in the present form.
//
// Format 1 is that of hashicorp/raft-wal. A file is one segment: a header, and frames that begin at multiples of eight bytes with a type
// and a length. Such files are never written again. They go into the list of segments as they are, and leave it like any other.

const (
	legacyHeader    = 32
	legacyFrameHead = 8
	legacyEntry     = 1  // type of a frame
	legacyCommit    = 3  // type of the frame that ends a write
	legacySmallest  = 32 // bytes of a frame with an entry, at least
	legacyTrailer   = 32 // bytes after the data of an entry, at most
	legacyLargest   = 64 << 20

	// legacyClosed names the stable value with the id of the last segment and its last entry, when the log was closed.
	legacyClosed = "closed"
)

// decodeLegacyState reads the list of segments of format 1.
func decodeLegacyState(data []byte) (savedState, error) {
	var old struct {
		State struct {
			Segments []struct {
				ID, BaseIndex, MinIndex, MaxIndex uint64
				SealTime                          time.Time
			}
		}
		Stable map[string][]byte
	}
	if err := json.Unmarshal(data, &old); err != nil {
		return savedState{}, fmt.Errorf("file %s of the log: %w", stateName, err)
	}
	saved, closed := savedState{Stable: old.Stable}, old.Stable[legacyClosed]
	delete(saved.Stable, legacyClosed)
	for _, one := range old.State.Segments {
		seg := segment{File: fmt.Sprintf("%020d-%016x.wal", one.BaseIndex, one.ID), First: max(one.BaseIndex, one.MinIndex, 1), Open: one.SealTime.IsZero()}
		seg.Last = max(seg.First-1, one.MaxIndex)
		// closed holds the id of a segment and then the index of its last entry.
		if seg.Open && len(closed) == 16 && binary.LittleEndian.Uint64(closed) == one.ID {
			seg.Last = max(seg.Last, binary.LittleEndian.Uint64(closed[8:]))
		}
		saved.Segments = append(saved.Segments, seg)
	}
	return saved, nil
}

// findLegacyFrames returns the intact entries of a file. Unless the log is lazy, each write was synced before the next one began.
func findLegacyFrames(w *window, lazy bool) (all []frame, err error) {
	var last frame
	afterCommit := false
	for offset := int64(legacyHeader); ; offset += legacyFrameHead {
		head, err := w.read(offset, legacyFrameHead)
		if len(head) < legacyFrameHead {
			return all, err
		}
		kind, length := binary.LittleEndian.Uint32(head), int(binary.LittleEndian.Uint32(head[4:]))
		beginsWrite := afterCommit
		afterCommit = kind == legacyCommit
		if kind != legacyEntry || length < 0 || length > legacyLargest {
			continue
		}
		b, err := w.read(offset+legacyFrameHead, min(length, 4*binary.MaxVarintLen64))
		if err != nil {
			return nil, err
		}
		if _, _, ok := legacyFields(b, length); !ok {
			continue
		}
		if b, err = w.read(offset+legacyFrameHead, length); err != nil {
			return nil, err
		}
		var l raft.Log
		headSize, ok := decodeLegacy(b, &l)
		// The index must rise, and may skip only as many entries as fit between the last frame and this one.
		if ok && (last.index == 0 || (l.Index > last.index && l.Index-last.index <= 1+uint64(offset-last.end())/legacySmallest)) {
			last = frame{entryAt{uint32(offset + legacyFrameHead), uint32(length), uint8(headSize)}, l.Index, last.synced}
			if beginsWrite && !lazy {
				last.synced = l.Index - 1
			}
			all = append(all, last)
		}
		paddedLength := int64(length+legacyFrameHead-1) / legacyFrameHead * legacyFrameHead
		offset += paddedLength // skip even a torn entry: a message in it may look like frames
	}
}

// legacyFields returns index, term, type and length of the data from the first bytes of an entry, and how many bytes they take. It reports
// whether that length fits the entry's.
func legacyFields(b []byte, length int) (fields [4]uint64, head int, ok bool) {
	for i := range fields {
		value, n := binary.Uvarint(b[head:])
		if n <= 0 {
			return fields, 0, false
		}
		fields[i], head = value, head+n
	}
	index, dataLength, rest := fields[0], fields[3], uint64(length-head)
	return fields, head, index > 0 && dataLength < rest && rest-dataLength <= legacyTrailer
}

// decodeLegacy reports whether b is an intact entry, and returns how many bytes come before its data.
func decodeLegacy(b []byte, l *raft.Log) (head int, ok bool) {
	fields, head, ok := legacyFields(b, len(b))
	if !ok {
		return 0, false
	}
	index, term, kind, dataLength := fields[0], fields[1], fields[2], fields[3]
	end := head + int(dataLength)
	*l = raft.Log{Index: index, Term: term, Type: raft.LogType(kind), Data: b[head:end:end]}
	covered := l.Data
	if l.Type == raft.LogCommand { // a command ends in its own four-byte checksum, which stands in for its data
		if _, err := Unseal(l.Data); err != nil {
			return 0, false
		}
		covered = covered[len(covered)-4:]
	}
	summed := append(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, l.Index), l.Term), byte(l.Type))
	sum := crc32.Update(crc32.Checksum(summed, castagnoli), castagnoli, covered)
	// The data is followed by one byte with the length of the checksum, and then by the checksum.
	return head, len(b) > end+crc32.Size && b[end] == crc32.Size && binary.LittleEndian.Uint32(b[end+1:]) == sum
}

// trimLegacy gives back the space that format 1 has preallocated in its last file. On a full disk, new entries need
// that space.
func (s *Store) trimLegacy(segments []segment) {
	for _, seg := range segments {
		damaged := seg.badSector || slices.ContainsFunc(seg.entries, entryAt.isDamaged) // its end is not certain then
		if seg.isLegacy() && seg.Open && len(seg.entries) > 0 && !damaged {
			_ = files.On(s.o.Disk).Truncate(s.logPath(seg.File), seg.End) // if this fails, the space is freed with the file
		}
	}
}

var errHalfOfStateLost = fmt.Errorf("%w: half of the file %s cannot be read; "+
	"restore its messages from a backup", ErrDamaged, stateName)

// checkUnmirrored refuses an unmirrored state file that has lost one of its two slots. Writes alternated between the
// slots, so the lost one may have had a newer vote or a further segment, which the next write would overwrite.
func (s *Store) checkUnmirrored(copies *stateCopies, saved savedState) error {
	hasSlot := func(i int) bool { return copies[2*i].data != nil || copies[2*i+1].data != nil }
	if hasSlot(0) && hasSlot(1) {
		return nil
	}
	all, err := s.o.Disk.List(s.logDir())
	if err != nil {
		return err
	}
	logFiles := slices.DeleteFunc(all, func(e files.Entry) bool { return !isLogFile(e.Name) })
	if s.state.version == 1 && len(logFiles) <= len(saved.Segments) { // a new log has used only one slot
		return nil
	}
	return errHalfOfStateLost
}
