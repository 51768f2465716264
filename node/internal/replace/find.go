package replace

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// maxVersions limits the unfinished messages of one id that Find compares. An id usually has one, but dead letters and
// messages with the id 0 do not replace each other, so there may be any number.
const maxVersions = 16

// Find returns the latest unfinished message with an id, which has the form of field.Field.Value, or nil. The answer
// includes every write that had returned before the call. It keeps no publisher waiting for the disk.
func (x *Index) Find(id string) (*message.Message, error) {
	wanted := digestOf(id)
	var tried []entry
	for {
		if err := x.catchUp(); err != nil {
			return nil, err
		}
		end, entries := x.sink.End(), x.candidates(wanted)
		if slices.Equal(entries, tried) { // otherwise a write may have replaced the message just before it was read
			return nil, nil
		}
		if m, err := latestOf(entries); m != nil || err != nil {
			return m, err
		}
		tried = entries
		if slices.ContainsFunc(entries, func(e entry) bool { return e.log == x.sink && e.number >= end }) {
			// A write under way may have finished the old message, and not show its own yet.
			if err := x.sink.Journal().Flush(); err != nil {
				return nil, err
			}
			tried = nil
		}
	}
}

// candidates returns the messages that may be unfinished versions of an id, the highest number first. Those that the
// write under way revokes have left the index, but count until that write is stored.
func (x *Index) candidates(id digest) []entry {
	x.mu.Lock()
	all := x.listed(id)
	for _, w := range x.writing {
		for i := range w.revokedIDs {
			if w.revokedIDs[i] == id {
				all = append(all, entry{w.revoked[i].Log, w.revoked[i].Number})
			}
		}
	}
	x.mu.Unlock()
	slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(b.number, a.number) })
	return all
}

// latestOf returns the unfinished message among entries that was published last, or nil. The order of the log does not
// tell, because messages from before the topic had a home arrive behind later ones.
func latestOf(entries []entry) (latest *message.Message, _ error) {
	versions := 0
	for _, e := range entries {
		m, err := e.log.ReadUnfinished(e.number)
		if err != nil {
			return nil, fmt.Errorf("read an unfinished message: %w", err)
		}
		if m == nil {
			continue
		}
		if latest == nil || m.Timestamp > latest.Timestamp {
			latest = m
		}
		if versions++; versions == maxVersions {
			break
		}
	}
	return latest, nil
}
