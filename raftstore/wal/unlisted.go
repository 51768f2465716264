package wal

import (
	"encoding/binary"
	"os"
	"path"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// Releases up to 0.3.0 wrote each version of the state to one slot. If such a file has only one slot left, the other may have had the next
// version: with a vote, which nothing else tells, or with a new segment, which the log's files still have.

// otherSlot says what has become of the slot that may have had the next version.
type otherSlot int

const (
	slotIntact otherSlot = iota
	slotTorn             // a crash during a write could have left it so
	slotLost
)

func (all *stateCopies) otherSlot(newest stateCopy) otherSlot {
	own, other := all[:2], all[2:]
	if newest.version%2 == 1 {
		own, other = other, own
	}
	if other[0].data != nil || other[1].data != nil {
		return slotIntact
	}
	for i, c := range other {
		written := own[i].data != nil // format 1 has one copy in a slot
		if written && c.version != newest.version+1 && c.version != newest.version-1 {
			return slotLost
		}
	}
	return slotTorn
}

// findLostSegment returns the segment that a lost version of the state may have added to the list, or nil.
func (s *Store) findLostSegment(saved savedState) (*segment, error) {
	if saved.other == slotIntact {
		return nil, nil
	}
	all, err := s.o.Disk.List(s.path(s.inner("log")))
	if err != nil {
		return nil, err
	}
	last := segment{Last: s.Compacted()}
	if n := len(s.segments); n > 0 {
		last = s.segments[n-1]
	}
	found, err := s.findUnlisted(all, last)
	if err != nil || saved.other == slotTorn && !found.wasListed {
		return nil, err
	}
	laterLegacy := func(e files.Entry) bool { return path.Ext(e.Name) == ".wal" && e.Name > last.File }
	if s.needsVote() || saved.Format < format && slices.ContainsFunc(all, laterLegacy) {
		return nil, errStateLost
	}
	s.reportDamage("half of the state of the log is damaged, taking its end from the log's files", "file", stateName)
	return found.segment, nil
}

// foundSegment is a segment that was found by its mark.
type foundSegment struct {
	*segment
	wasListed bool // it was written to again, which happens only after that
}

// findUnlisted returns the segment that was written after the last listed one, if there is any.
func (s *Store) findUnlisted(all []files.Entry, last segment) (best foundSegment, err error) {
	for _, e := range slices.Backward(all) { // their names begin with an index
		if path.Ext(e.Name) != ".log" {
			continue
		}
		found, err := s.findSegments(e.Name)
		if err != nil {
			return best, err
		}
		for _, seg := range found {
			later := seg.Salt != last.Salt && (seg.First > last.Last || seg.File == last.File && seg.Start > last.Start)
			if later && !best.wasListed && (best.segment == nil || seg.wasListed || seg.File == best.File) {
				best = seg
			}
		}
		if len(found) > 0 && found[0].First <= last.Last {
			break
		}
	}
	return best, nil
}

// findSegments returns the segments with entries in a file, without knowing their salts.
func (s *Store) findSegments(name string) (all []foundSegment, err error) {
	file, err := s.o.Disk.Open(s.path(s.inner("log", name)), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	w := &window{file: &skippingReader{sectors: s.sectorReader(s.inner("log", name), file, files.WaitInDoubt)}}
	for offset := int64(0); ; offset += sectorSize {
		head, err := w.read(offset, frameHead)
		if len(head) < frameHead {
			return all, err
		}
		var mark raft.Log
		if _, intact := decodeFrame(head, &mark); !intact || mark.Index != 0 {
			continue
		}
		seg := &segment{File: name, Start: offset, End: offset, Salt: binary.LittleEndian.Uint64(head), Open: true}
		frames, _, err := findFrames(w, seg)
		if err != nil {
			return nil, err
		}
		if len(frames) < 2 || frames[1].index == 0 {
			continue
		}
		seg.First, seg.Last = frames[1].index, frames[1].index-1
		all = append(all, foundSegment{seg, slices.ContainsFunc(frames, func(f frame) bool { return f.synced > 0 })})
		for i := 1; i < len(frames) && (i == 1 || int64(frames[i].offset) == frames[i-1].end()); i++ {
			offset = (frames[i].end() - 1) / sectorSize * sectorSize // a message in it may look like a mark
		}
	}
}

// addLostSegment adds the result of findLostSegment to the scanned ones, and returns what scan does.
func (s *Store) addLostSegment(seg *segment) (unsynced int64, err error) {
	_, last := s.Range()
	if len(s.snapshots) > 0 && s.snapshots[0].Index > last { // which has replaced them
		s.segments, last = nil, s.snapshots[0].Index
	}
	seg.First = min(seg.First, last+1) // its first entries may be damaged too
	unsynced, err = s.scan(seg)
	s.segments = append(s.sealedBefore(seg.First), *seg)
	return unsynced, err
}
