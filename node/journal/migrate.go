package journal

import (
	"fmt"
	"io"
	"math"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// This file reads what earlier releases wrote: snapshots in formats 1 and 2. The first block holds all but the messages.
// Those are in data files or follow as blocks, and both are runs where they lie.
const (
	plainFormat     = 1
	retainingFormat = 2 // adds the age of runs and the retention state of topics

	legacyRunHead = 8 // length and checksum before a run in a data file
	blockHead     = 4 // length before a block of a snapshot
)

func isLegacy(firstBlock []byte) bool {
	return len(firstBlock) > 0 && (firstBlock[0] == plainFormat || firstBlock[0] == retainingFormat)
}

// readLegacyState reads a snapshot whose first block has been read.
func readLegacyState(first []byte, in io.Reader, index uint64, file string) (*state, error) {
	s, r := newState(index), newReader(first[1:])
	r.Uint() // the number of the last data file
	var topics []*topicState
	for range r.count(1) {
		t := s.add(r.string())
		t.readLegacyIndex(r, first[0])
		topics = append(topics, t)
	}
	for _, t := range topics {
		t.readLegacyTrailer(r)
	}
	if r.Bad {
		return nil, errMalformed
	}
	at := wal.Place{File: file, Offset: blockHead + int64(len(first))}
	for _, t := range topics {
		for i, listed := range t.runTable.runs {
			if listed.legacyChecksum { // the run is in a data file; each of the others is the next block of the snapshot
				continue
			}
			b, err := readBlock(in)
			if err != nil {
				return nil, err
			}
			at.Offset += blockHead
			r := newReader(b)
			if t.runTable.runs[i], _ = r.describeRun(listed.first, at); r.Bad || t.runTable.runs[i].count != listed.count {
				return nil, errMalformed
			}
			at.Offset += int64(len(b))
		}
	}
	return s, nil
}

// readLegacyIndex reads a topic's numbering, cursors and list of runs from a snapshot in format 1 or 2.
func (t *topicState) readLegacyIndex(r *reader, format byte) {
	t.readNumbering(r)
	for range r.count(2) {
		t.changeCursor(r.cursor(nil))
	}
	for range r.count(3) {
		first, count := r.Uint(), min(r.Uint(), math.MaxInt32)
		one := &run{first: first, end: first + count, count: int(count), needed: int(count)}
		if file := r.Uint(); file > 0 { // 0 means that the messages follow in the snapshot itself
			one.at = wal.Place{File: fmt.Sprintf("data/%09d.dat", file), Offset: int64(r.Uint()) + legacyRunHead}
			one.length, one.legacyChecksum = int(min(r.Uint()-legacyRunHead, largestBlock)), true
			if format == retainingFormat {
				one.newest = r.int()
			}
		}
		r.Bad = !t.runTable.restore(one, t.last) || r.Bad
	}
	if format == retainingFormat {
		t.retains, t.firstRetained = r.bool(), r.Uint()
	}
}

// readLegacyTrailer reads the part that follows all topics, unless 0.2.0 wrote the snapshot: the metadata, and the deferred messages.
func (t *topicState) readLegacyTrailer(r *reader) {
	if len(r.Rest) == 0 {
		return
	}
	t.readMetadata(r)
	for range r.count(2) {
		if c, created := t.cursors[r.string()], r.Uint(); c != nil {
			c.created = created
		}
	}
	list, last := make([]pending, r.count(2)), pending{}
	for i := range list {
		last = pending{number: last.number + r.Uint(), due: last.due + r.int()}
		list[i] = last
	}
	t.runTable.deferred.add(list)
}

// newestOf returns when the last message of a run was published. Format 1 does not store that, so the run is read. If that
// fails it returns the present time, so that the run does not expire by mistake.
func (t *Topic) newestOf(table *runTable, r *run) (newest int64) {
	if r.newest != 0 || r.health.Load() == unrecoverable {
		return r.newest
	}
	p, _ := t.journal.replica.load(table, r, readHint{count: allMessages})
	if p == nil || len(p.messages) < r.count {
		return t.clock().Now()
	}
	for i := range p.messages {
		newest = max(newest, p.messages[i].Timestamp)
	}
	return newest
}
