package journal

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// restore reads the last snapshot and the log after it. If that snapshot is damaged, it begins with the one before it, or with the whole
// log. It saves no snapshot: that would remove the files that it is reading.
func (j *Journal) restore(log *wal.Log) error {
	first, last, err := log.Range()
	if err != nil {
		return err
	}
	list, err := log.Snapshots()
	if err != nil {
		return err
	}
	var failed error
	for i, s := range append(list, wal.Snapshot{}) {
		if first > s.Index+1 {
			break
		}
		err := j.restoreSnapshot(log, s)
		if errors.Is(err, errFormat) {
			return err
		}
		if err != nil {
			j.o.Log.Error("failed to read a journal snapshot, trying an earlier one", "dir", j.o.Dir, "index", s.Index, "err", err)
			j.damaged.Add(1)
			failed = errors.Join(failed, err)
			continue
		}
		if j.readOnly {
			return j.replayLog(log, s.Index, last)
		}
		for _, damaged := range list[:i] { // first, because the replay overwrites data files that they refer to
			if err := log.RemoveSnapshot(damaged); err != nil {
				return err
			}
		}
		if err := j.replayLog(log, s.Index, last); err != nil {
			return err
		}
		return errors.Join(j.padLog(log, last), j.removeStrays())
	}
	return errors.Join(fmt.Errorf("no snapshot can be read, and the log begins only with entry %d: restore this directory from a copy, "+
		"or move it away to start without its messages", first), failed)
}

func (j *Journal) restoreSnapshot(log *wal.Log, s wal.Snapshot) error {
	j.reset()
	if s.Index == 0 {
		return nil
	}
	state, err := log.OpenSnapshot(s)
	if err != nil {
		return err
	}
	return errors.Join(j.readSnapshot(state), state.Close())
}

// reset clears the state before another snapshot is read.
func (j *Journal) reset() {
	j.mu.Lock()
	j.topics = map[string]*Topic{}
	j.mu.Unlock()
	clear(j.toFree)
	j.files, j.writing, j.memory = map[uint64]*dataFile{}, nil, 0
}

// replayLog applies the entries after a snapshot.
func (j *Journal) replayLog(log *wal.Log, from, last uint64) error {
	for j.index = from; j.index < last; {
		if err := j.replayEntry(log, j.index+1); err != nil {
			return fmt.Errorf("entry %d: %w", j.index+1, err)
		}
		j.index++
		if j.memory > j.o.memoryBytes {
			j.reclaimMemory()
		}
	}
	for _, t := range j.topics {
		t.finishRestore()
	}
	return nil
}

// padLog fills up a log that ends before the snapshot, or a later start would take new entries for old ones.
func (j *Journal) padLog(log *wal.Log, last uint64) (err error) {
	for last < j.index && err == nil {
		last, err = log.Append([]byte{entryFormat})
	}
	return err
}

func (j *Journal) replayEntry(log *wal.Log, index uint64) error {
	b, err := log.Read(index)
	if errors.Is(err, wal.ErrDamaged) {
		j.o.Log.Error("damaged journal entry skipped", "entry", index)
		j.damaged.Add(1)
		for _, t := range j.topics {
			for _, c := range t.cursors {
				c.afterDamage = true
			}
		}
		return nil
	}
	if err != nil {
		return err
	}
	j.written += int64(len(b))
	return forEachRecord(b, j.replay)
}

// replay applies a record as it was applied when it was written.
func (j *Journal) replay(kind byte, r *reader) error {
	t := j.readTopic(r)
	j.toFree[t] = true
	set := func(change func()) { // other goroutines may read a replica while it follows
		t.mu.Lock()
		defer t.mu.Unlock()
		change()
	}
	switch kind {
	case kindNumber:
		return j.replayNumber(t, r.Uint())
	case kindPublish:
		t.add(r.messages())
	case kindOpen:
		set(func() {
			if t.open = r.bool(); t.open {
				t.released = t.last
			} else if len(r.Rest) > 0 { // records of early releases have no number
				t.released = min(r.Uint(), t.last)
			}
		})
	case kindDropWaiting:
		t.drop(r.Uint())
	case kindRemoveTopic:
		t.remove()
	case kindRemoveChannel:
		if c := t.cursors[r.string()]; c != nil {
			t.removeCursor(c)
		}
	case kindRetain:
		set(func() {
			t.retains, t.firstRetained = r.bool(), r.Uint()
			t.readFacts(r)
		})
	case kindCursor:
		set(func() {
			if c := t.replayCursor(r); len(r.Rest) > 0 {
				c.created = r.Uint()
			}
		})
	default:
		return fmt.Errorf("kind %q: %w", kind, errFormat)
	}
	return nil
}

// readTopic reads the name of a topic, which may be new.
func (j *Journal) readTopic(r *reader) *Topic {
	name := r.string()
	if !j.Has(name) {
		j.replica.announce(name, "")
	}
	return j.Topic(name)
}

// replayNumber corrects the numbers of a topic after a damaged entry, so that cursors do not mistake one message for another. A replica
// skips no entry, so there a wrong number means that it differs from the other replicas.
func (j *Journal) replayNumber(t *Topic, last uint64) error {
	if last != t.last && j.replica != nil && !j.replica.salvage {
		return fmt.Errorf("%w: topic %s has had %d messages here, and %d on the leader", wal.ErrDamaged, t.name, t.last, last)
	}
	if last < t.last { // the entry removed the topic
		t.remove()
		t = j.Topic(t.name)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if last > t.last {
		t.dropped = append(t.dropped, span{t.last + 1, last})
		if t.last = last; t.open {
			t.released = last
		}
	}
	return nil
}

func (r *reader) unfinished() []*unfinished {
	list := make([]*unfinished, r.count(3))
	last := uint64(0)
	for i := range list {
		last += uint64(r.int())
		list[i] = &unfinished{number: last, attempts: uint16(min(r.Uint(), math.MaxUint16)), due: r.int(), logged: true}
	}
	return list
}

// replayCursor reads the changes of a cursor. t.mu is held.
func (t *Topic) replayCursor(r *reader) *Cursor {
	channel := r.string()
	c := t.cursors[channel]
	if c == nil {
		t.journal.replica.announce(t.name, channel)
		c = t.newCursor(channel)
	}
	all, next := r.bool(), r.Uint()
	if all || c.replayed == nil {
		c.replayed = map[uint64]*unfinished{}
	} else if c.afterDamage {
		for n := c.next; n < next; n++ {
			c.replayed[n] = &unfinished{number: n, logged: true}
		}
	}
	c.next, c.afterDamage = next, false
	gone := uint64(0)
	for range r.count(1) {
		gone += uint64(r.int())
		delete(c.replayed, gone)
	}
	for _, u := range r.unfinished() {
		c.replayed[u.number] = u
	}
	return c
}

// finishRestore prepares the topic for its channels: messages that were in flight are redelivered.
func (t *Topic) finishRestore() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.cursors {
		c.setReturned(slices.SortedFunc(maps.Values(c.replayed), func(a, b *unfinished) int { return cmp.Compare(a.number, b.number) }))
		c.replayed, c.loggedNext = nil, c.next
	}
}

// readSnapshot reads the output of snapshot.write.
func (j *Journal) readSnapshot(state io.Reader) error {
	in := bufio.NewReaderSize(state, 1<<20)
	topics, _, err := j.readHead(in)
	if err != nil {
		return err
	}
	for _, t := range topics {
		chunks := slices.Clone(t.chunks)
		for i, c := range chunks {
			chunks[i] = nil // or its messages would stay in memory when overflow has replaced it
			if c.file != nil {
				continue
			}
			b, err := readBlock(in)
			if err != nil {
				return err
			}
			j.written += int64(len(b)) // a snapshot of another node has all messages: the next one refers to data files
			if c.messages = newReader(b).messages(); len(c.messages) != c.count {
				return errDamaged
			}
			c.size = sizeOf(c.messages)
			if t.addMemory(c.size); j.memory > j.o.memoryBytes { // the sender may have had more of them on disk
				if err := j.overflow(); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// readHead reads the first block, which holds everything but the messages. It returns the topics in stored order, and the block's length.
func (j *Journal) readHead(in io.Reader) (topics []*Topic, length int, err error) {
	head, err := readBlock(in)
	if err != nil {
		return nil, 0, err
	}
	if len(head) == 0 || head[0] < snapshotFormat || head[0] > retainingFormat {
		return nil, 0, errFormat
	}
	r := newReader(head[1:])
	j.restoredLastFile = r.Uint()
	j.lastFile = max(j.lastFile, j.restoredLastFile)
	for range r.count(1) {
		topics = append(topics, j.readIndex(r, head[0]))
	}
	for _, t := range topics {
		t.readTrailer(r)
	}
	if r.Bad {
		return nil, 0, errDamaged
	}
	return topics, len(head), nil
}

// readIndex reads the output of Topic.appendIndex.
func (j *Journal) readIndex(r *reader, format byte) *Topic {
	t := j.readTopic(r)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last, t.released, t.open = r.Uint(), r.Uint(), r.bool()
	for range r.count(2) {
		t.dropped = append(t.dropped, span{r.Uint(), r.Uint()})
	}
	for range r.count(2) {
		t.replayCursor(r)
	}
	for range r.count(3) {
		c := &chunk{first: r.Uint(), count: int(r.Uint()), sealed: true}
		t.chunks = append(t.chunks, c)
		if number := r.Uint(); number > 0 {
			c.offset, c.length = int64(r.Uint()), int(r.Uint())
			c.file = j.restoredFile(number)
			c.file.used += int64(c.length)
			c.file.size = max(c.file.size, c.offset+int64(c.length))
			if format > 1 {
				c.newest = r.int()
			}
		}
	}
	if format > 1 {
		t.retains, t.firstRetained = r.bool(), r.Uint()
	}
	return t
}

func (j *Journal) restoredFile(number uint64) *dataFile {
	f := j.files[number]
	if f == nil {
		f = &dataFile{path: j.dataPath(number), number: number}
		j.files[number] = f
	}
	return f
}

// removeStrays removes data files that came after the snapshot: the log has their messages. Those that only the snapshot before it
// needs stay until the next one.
func (j *Journal) removeStrays() error {
	names, err := filepath.Glob(filepath.Join(j.o.Dir, "data", "*.dat"))
	if err != nil {
		return err
	}
	for _, name := range names {
		number, _ := strconv.ParseUint(strings.TrimSuffix(filepath.Base(name), ".dat"), 10, 64)
		if j.files[number] != nil {
			continue
		}
		info, failed := os.Stat(name)
		if failed == nil && number > 0 && number <= j.restoredLastFile {
			f := j.restoredFile(number)
			f.size, f.obsolete = info.Size(), true
		} else {
			err = errors.Join(err, os.Remove(name))
		}
	}
	return err
}
