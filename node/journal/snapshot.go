package journal

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// A snapshot holds a state with the positions of its messages, and no bodies. It is a sequence of blocks, each with its length before it:
//
//	the format, the index, the names of all files, the number of topics
//	for each topic: its name, header, runs and cursors, the name and running messages of each cursor that has some,
//	    and the channels that were removed while it keeps messages for late ones
//	    the blocks of its deferred messages, and those of each cursor's unfinished ones
//
// New fields may follow those of the first two kinds of block.
const snapshotFormat = 3

const largestBlock = 1 << 30

func writeBlock(w io.Writer, b []byte) error {
	if _, err := w.Write(binary.LittleEndian.AppendUint32(nil, uint32(len(b)))); err != nil {
		return err
	}
	_, err := w.Write(b)
	return err
}

// readBlock returns the next block. It takes memory only as the bytes come, because the length may be damaged.
func readBlock(r io.Reader) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := int64(binary.LittleEndian.Uint32(head[:]))
	b := bytes.NewBuffer(make([]byte, 0, min(n, 2*runBytes)+bytes.MinRead))
	_, err := io.CopyN(b, r, n)
	return b.Bytes(), err
}

// fileSet holds names of files.
type fileSet map[string]bool

// files returns the files that have the state's messages.
func (s *state) files() fileSet {
	all := fileSet{}
	for _, t := range s.topics {
		runs := t.runTable.all()
		for i, r := range runs {
			if i == 0 || r.at.File != runs[i-1].at.File { // skip repeats of a file, because there may be a million runs
				all[r.at.File] = true
			}
		}
	}
	return all
}

// write writes a state that does not change meanwhile as a snapshot.
func (s *state) write(w io.Writer) error {
	out := bufio.NewWriter(w) // out keeps the first error, and Flush returns it
	files := slices.Sorted(maps.Keys(s.files()))
	b := appendUints([]byte{snapshotFormat}, s.index, uint64(len(files)))
	for _, name := range files {
		b = message.AppendText(b, name)
	}
	_ = writeBlock(out, appendUints(b, uint64(len(s.topics))))
	for name, t := range s.topics {
		var sets []*pendingSet
		b, sets = t.append(message.AppendText(b[:0], name), files)
		_ = writeBlock(out, b)
		for _, set := range sets {
			for _, block := range set.blocks {
				_ = writeBlock(out, block.bytes)
			}
		}
	}
	return out.Flush()
}

// append encodes the topic for a snapshot. It returns the sets of deferred and unfinished messages, to be written next.
func (t *topicState) append(b []byte, files []string) (_ []byte, sets []*pendingSet) {
	b = t.appendRetain(t.appendNumbering(appendUints(b, t.createdIndex)))
	b = appendUints(b, uint64(len(t.runTable.runs)))
	for _, r := range t.runTable.runs {
		file, _ := slices.BinarySearch(files, r.at.File)
		b = r.append(appendUints(b, uint64(file)))
	}
	sets = append(sets, &t.runTable.deferred)
	b = appendUints(b, uint64(len(t.runTable.deferred.blocks)), uint64(len(t.cursors)))
	for channel, c := range t.cursors {
		b = appendUints(message.AppendText(b, channel), c.next, c.created, uint64(len(c.unfinished.blocks)))
		sets = append(sets, &c.unfinished)
	}
	return t.appendRemoved(t.appendRunning(b)), sets
}

// appendRunning encodes the running messages of all cursors, or nothing if there are none and nothing follows.
func (t *topicState) appendRunning(b []byte) []byte {
	var channels []string
	for channel, c := range t.cursors {
		if c.running.count > 0 {
			channels = append(channels, channel)
		}
	}
	if len(channels) == 0 && len(t.removedAt) == 0 {
		return b
	}
	b = appendUints(b, uint64(len(channels)))
	for _, channel := range channels {
		b = appendList(message.AppendText(b, channel), runningChanges(t.cursors[channel].running), runningList)
	}
	return b
}

// readRunning reads what appendRunning appends.
func (t *topicState) readRunning(r *reader) {
	if len(r.Rest) == 0 {
		return
	}
	const smallestList = 2 // bytes, for the name and the length
	for range r.count(smallestList) {
		c, changes := t.cursors[r.Text()], lastOfEach(r.list(nil, runningList))
		if c == nil {
			r.Bad = true
			return
		}
		c.updateRunning(changes)
	}
}

// snapshotHead is the first block of a snapshot.
type snapshotHead struct {
	// index is the last log entry that the snapshot covers.
	index uint64

	// files names the files with its messages, sorted. Runs refer to them by their place in this
	// list.
	files []string

	// topics is how many topics follow.
	topics uint64
}

func decodeHead(b []byte) (h snapshotHead, err error) {
	if len(b) == 0 || b[0] != snapshotFormat {
		return h, errFormat
	}
	r := newReader(b[1:])
	h.index = r.Uint()
	for range r.count(1) { // a name takes at least one byte
		h.files = append(h.files, r.string())
	}
	if h.topics = r.Uint(); r.Bad {
		return h, errMalformed
	}
	return h, nil
}

// readAnyState decodes a snapshot of any format. index and file are the snapshot's log index and
// file name. Only formats 1 and 2 need them, because they store no index and contain messages.
func readAnyState(in io.Reader, index uint64, file string) (*state, error) {
	first, err := readBlock(in)
	if err != nil {
		return nil, err
	}
	if isLegacy(first) {
		return readLegacyState(first, in, index, file)
	}
	head, err := decodeHead(first)
	s := newState(head.index)
	for ; err == nil && head.topics > 0; head.topics-- {
		err = s.readTopic(in, head.files)
	}
	return s, err
}

// readTopic adds the next topic of a snapshot to the state: its header, runs, deferred messages and cursors. The runs
// name their files by an index into files.
func (s *state) readTopic(in io.Reader, files []string) error {
	b, err := readBlock(in)
	if err != nil {
		return err
	}
	r := newReader(b)
	t := s.add(r.string())
	t.createdIndex = r.Uint()
	t.readNumbering(r)
	t.retains, t.firstRetained = r.bool(), r.Uint()
	t.readMetadata(r)
	for range r.count(smallestRun) {
		file := r.Uint()
		if file >= uint64(len(files)) || !t.runTable.restore(r.run(files[file]), t.last) {
			return errMalformed
		}
	}
	t.runTable.deferred, err = readSet(in, r.Uint())
	const smallestCursor = 4 // bytes, one for each field
	for n := r.count(smallestCursor); n > 0 && err == nil; n-- {
		channel, c := r.string(), &cursorState{next: r.Uint(), created: r.Uint()}
		c.unfinished, err = readSet(in, r.Uint())
		t.cursors[channel] = c
	}
	if err != nil {
		return err
	}
	t.readRunning(r)
	if t.readRemoved(r); r.Bad {
		return errMalformed
	}
	return nil
}

// restore appends a run that was read from a snapshot, to a table that is not shared yet. It reports whether the run is
// valid: not empty, behind the previous one, and not beyond last, the topic's newest message.
func (s *runTable) restore(r *run, last uint64) bool {
	if r.at.File == "" { // the member that supplied the run could not read it
		r.health.Store(unreadable)
	}
	fits := r.count > 0 && r.first < r.end && r.end-1 <= last && (len(s.runs) == 0 || s.runs[len(s.runs)-1].end <= r.first)
	s.runs = append(s.runs, r)
	return fits
}

// readSet reads a pendingSet of so many blocks from a snapshot, and checks that its sequence numbers rise.
func readSet(in io.Reader, blocks uint64) (set pendingSet, err error) {
	var list []pending
	for last := uint64(0); blocks > 0; blocks-- {
		b, err := readBlock(in)
		if err != nil {
			return set, err
		}
		if list = decodeBlock(list[:0], b); len(list) == 0 {
			return set, errMalformed
		}
		for _, p := range list {
			if p.number <= last {
				return set, errMalformed
			}
			last = p.number
		}
		set.push(newBlock(list))
	}
	return set, nil
}

// readSnapshot reads a snapshot of any format from this node's files.
func readSnapshot(files *wal.Store, snap wal.Snapshot) (s *state, err error) {
	_, content, err := files.Open(snap.ID)
	if err != nil {
		return nil, err
	}
	defer content.Close()
	in := bufio.NewReaderSize(content, 64<<10)
	s, err = readAnyState(in, snap.Index, snap.File)
	if _, damage := io.Copy(io.Discard, in); damage != nil { // the checksum comes last, and explains any other error
		return nil, damage
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errMalformed
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot %s: %w", snap.ID, err)
	}
	return s, nil
}

// filesOf returns the files that a snapshot needs.
func filesOf(files *wal.Store, snap wal.Snapshot) (fileSet, error) {
	_, content, err := files.Open(snap.ID)
	if err != nil {
		return nil, err
	}
	first, err := readBlock(content)
	_ = content.Close()
	if head, decodeErr := decodeHead(first); err == nil && decodeErr == nil {
		all := fileSet{}
		for _, name := range head.files {
			all[name] = true
		}
		return all, nil
	}
	s, err := readSnapshot(files, snap) // the head is unreadable or has another format, so read everything
	if err != nil {
		return nil, err
	}
	return s.files(), nil
}
