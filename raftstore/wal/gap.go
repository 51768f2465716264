package wal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// A member needs every entry after its newest snapshot. It can get damaged ones from any other member, without a leader: two raft logs that
// have an entry with the same index and term are equal up to that entry. So the log ends up exactly as it was, and the member keeps its vote.
//
// That does not work at the end of the log, where nothing says which entries there were.

// Gap is a range of damaged entries. It travels between members.
type Gap struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`

	// Term is that of the intact entry after Last. It lets another member prove that its log had the
	// same entries.
	Term uint64 `json:"term"`
}

// ErrNoGap means that a log has no damage which another member could repair.
var ErrNoGap = errors.New("no intact entry follows a damaged one")

// ErrNotSupplied means that damaged entries remain, because no other member has supplied them.
var ErrNotSupplied = errors.New("no other member has supplied the damaged entries")

const (
	// supplyBytes is the size at which Supply adds no further entry. It blocks writes meanwhile, but
	// smaller answers need more round trips.
	supplyBytes = 256 << 10

	// patchBytes is how much Repair gathers in memory before it writes. Each write adds a segment,
	// and their number is limited.
	patchBytes = 16 << 20
)

// Supply returns encoded entries, newest first, to replace a damaged range of another member's log. It supplies only
// those for which a matching term proves that both logs had the same. It also works after Close.
func (s *Store) Supply(gap Gap) (frames []byte) {
	s.writeMu.Lock() // or raft might replace the entries after their terms were compared
	defer s.writeMu.Unlock()
	var l raft.Log
	same := s.GetLog(gap.Last+1, &l) == nil && l.Term == gap.Term
	for index := gap.Last; index >= gap.First && len(frames) < supplyBytes && s.GetLog(index, &l) == nil; index-- {
		same = same || l.Term == gap.Term // logs that agree on an entry agree on all earlier ones
		if !same {
			break
		}
		frames = append(appendFrameHead(frames, 0, 0, &l), l.Data...)
	}
	return frames
}

// Repair replaces the damaged entries after the newest snapshot, in a store that has taken no entry since it was opened. fetch returns what
// another member supplies, or nothing. What it has fetched stays, also after an error.
func (s *Store) Repair(fetch func(Gap) []byte) (entries int, err error) {
	for {
		gap, err := s.lastGap()
		if errors.Is(err, ErrNoGap) && entries > 0 {
			return entries, nil
		} else if err != nil {
			return entries, err
		}
		logs := fetchEntries(gap, fetch)
		if len(logs) == 0 {
			return entries, ErrNotSupplied
		}
		if err := s.patch(logs); err != nil {
			return entries, fmt.Errorf("write fetched entries: %w", err)
		}
		entries += len(logs)
	}
}

// lastGap returns the last range of damaged entries after the newest snapshot. It returns ErrNoGap if there is none, or
// if the range ends the log: replacements can only be verified by the term of an intact entry behind them.
func (s *Store) lastGap() (gap Gap, err error) {
	first, last := s.Range()
	if all := s.Snapshots(); len(all) > 0 {
		first = max(first, all[0].Index+1)
	}
	for index := last; index >= max(first, 1); index-- {
		if _, damaged := s.PlaceOf(index); damaged != nil {
			gap.First, gap.Last = index, max(gap.Last, index)
		} else if gap.Last > 0 {
			break
		}
	}
	if gap.Last == 0 || gap.Last == last {
		return gap, ErrNoGap
	}
	var next raft.Log
	err = s.GetLog(gap.Last+1, &next)
	gap.Term = next.Term
	return gap, err
}

// fetchEntries returns the last entries of a gap that other members supply, the oldest first. They arrive newest
// first, so the gap shrinks from its end, and no entry may have a higher term than its successor.
func fetchEntries(gap Gap, fetch func(Gap) []byte) (logs []*raft.Log) {
	for size := 0; gap.Last >= gap.First && size < patchBytes; {
		frames, before := fetch(gap), len(logs)
		size += len(frames)
		for gap.Last >= gap.First {
			l, n := new(raft.Log), min(frameSize(frames), len(frames))
			if _, intact := decodeFrame(frames[:n], l); !intact || l.Index != gap.Last || l.Term > gap.Term {
				break
			}
			logs, frames = append(logs, l), frames[n:]
			gap.Last, gap.Term = gap.Last-1, l.Term
		}
		if len(logs) == before {
			break
		}
	}
	slices.Reverse(logs)
	return logs
}

// patch writes fetched entries to a new file, and lists it as a segment instead of the damaged entries.
func (s *Store) patch(logs []*raft.Log) error {
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	seg := segment{Salt: random(), First: logs[0].Index, Last: logs[len(logs)-1].Index}
	t, err := s.createFile(seg.First)
	if err != nil {
		return err
	}
	seg.File = t.name
	if seg.entries, seg.End, err = t.write(0, seg.Salt, 0, logs); err == nil {
		err = t.file.Sync()
	}
	if err := errors.Join(err, t.close(), s.o.Disk.SyncDir(s.logDir())); err != nil {
		return errors.Join(err, s.Remove(s.relativePath("log", t.name)))
	}
	all := append(s.sealedBefore(seg.First), seg)
	for _, later := range s.segments {
		if begin := max(later.First, seg.Last+1); begin <= later.Last {
			later.First, later.entries = begin, later.entries[begin-later.First:]
			all = append(all, later)
		}
	}
	return s.commit(all, s.stable)
}
