package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

const copyBatch = 1 << 20 // bytes that renewTail syncs at a time

// renewTail copies the last segment to a new file, up to the entry last, for three reasons. Its pages may be readable but not on disk: the
// process that wrote them was killed before the sync, or the sync failed, after which later ones succeed without writing them. Leftover
// bytes after its end could later be mistaken for entries. And if it was sealed just before a power cut, and the list of segments does not
// say so, raft-wal could not append to it. The copy includes the entries behind damage; a log that is only read keeps those in memory.
func (s *Store) renewTail(filer *segment.Filer, last uint64) error {
	state, _ := s.meta.Load("")
	n := len(state.Segments)
	if n == 0 {
		return nil
	}
	for n > 1 && state.Segments[n-1].BaseIndex > last {
		n--
	}
	old := state.Segments[n-1]
	from, err := filer.RecoverTail(old)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // raft-wal creates it
	}
	if err != nil {
		return err
	}
	defer from.Close()
	var behind []types.LogEntry
	if from.LastIndex() < last {
		if behind, err = s.salvage(old, from); err != nil {
			return fmt.Errorf("look for entries behind the end of the log: %w", err)
		}
		behind = slices.DeleteFunc(behind, func(e types.LogEntry) bool { return e.Index < old.MinIndex || e.Index > last })
	}
	if len(behind) > 0 {
		s.o.Log.Error("the log is damaged, reading on behind the damage", "file", filepath.Join(s.dir, segment.FileName(old)), "entry", behind[0].Index)
	}
	if s.o.ReadOnly {
		s.salvaged = behind
		return nil
	}
	next := old
	next.ID, next.CreateTime, next.BaseIndex = state.NextSegmentID, time.Now(), max(old.BaseIndex, old.MinIndex)
	next.MinIndex, next.MaxIndex, next.IndexStart, next.SealTime = next.BaseIndex, 0, 0, time.Time{}
	if err := copySegment(filer, from, next, min(last, from.LastIndex()), behind); err != nil {
		return fmt.Errorf("copy the end of the log to a new file: %w", err)
	}
	state.Segments = append(slices.Clone(state.Segments[:n-1]), next)
	state.NextSegmentID++
	return s.meta.CommitState(state)
}

func copySegment(filer *segment.Filer, from types.SegmentWriter, info types.SegmentInfo, last uint64, behind []types.LogEntry) error {
	if err := filer.Delete(info.BaseIndex, info.ID); err != nil && !errors.Is(err, fs.ErrNotExist) { // of an earlier attempt
		return err
	}
	info.SizeLimit *= 8 // so that the copy does not get sealed itself, even after a last batch larger than a segment
	to, err := filer.Create(info)
	if err != nil {
		return err
	}
	err = errors.Join(copyEntries(from, to, info.BaseIndex, last), to.Append(behind), to.Close()) // closing a lazy file syncs it
	if err != nil {
		_ = filer.Delete(info.BaseIndex, info.ID) // frees the space, which others may need on a full disk
	}
	return err
}

func copyEntries(from, to types.SegmentWriter, first, last uint64) error {
	var batch []types.LogEntry
	size := 0
	for i := first; i <= last; i++ {
		entry, err := from.GetLog(i)
		if err != nil {
			return err
		}
		batch = append(batch, types.LogEntry{Index: i, Data: bytes.Clone(entry.Bs)})
		size += len(entry.Bs)
		_ = entry.Close()
		if size >= copyBatch || i == last {
			if err := to.Append(batch); err != nil {
				return err
			}
			batch, size = batch[:0], 0
		}
	}
	return nil
}
