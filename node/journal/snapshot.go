package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A snapshot has the first format unless a topic retains finished messages, so that earlier releases can read it.
const (
	snapshotFormat  = 1
	retainingFormat = 2 // adds the age of chunks and the retention state of topics
)

// overflow writes the oldest messages in memory to data files, those of the largest topics first. It frees only a little more than
// needed, because publishers wait for it.
func (j *Journal) overflow() error {
	if j.readOnly { // it holds no more than a snapshot and the log after it
		return nil
	}
	topics := j.allTopics()
	slices.SortFunc(topics, func(a, b *Topic) int { return cmp.Compare(b.memory, a.memory) })
	enough := j.o.memoryBytes - min(j.o.memoryBytes/4, diskChunk+overflowPerTopic*int64(len(topics)))
	for _, t := range topics {
		for first := t.firstInMemory(); first < len(t.chunks) && t.chunks[first].messages != nil; first = t.firstInMemory() {
			if j.memory <= enough {
				return nil
			}
			if err := j.moveToDisk(t, first); err != nil {
				return err
			}
		}
	}
	return nil
}

// overflowPerTopic is the extra number of bytes that overflow frees per topic, because each call visits all topics.
const overflowPerTopic = 1 << 10

// moveToDisk writes neighbouring chunks together, up to a megabyte.
func (j *Journal) moveToDisk(t *Topic, first int) error {
	size, count, end := int64(0), 0, first
	for _, c := range t.chunks[first:] {
		if c.messages == nil || size >= diskChunk || end > first && c.first != t.chunks[end-1].end() {
			break
		}
		size, count, end = size+c.size, count+c.count, end+1
	}
	batch := make([]message.Message, 0, count)
	for _, c := range t.chunks[first:end] {
		batch = append(batch, c.messages...)
	}
	if err := j.replaceChunks(t, first, end-first, batch); err != nil {
		return err
	}
	return j.joinChunks(t, first)
}

// replaceChunks writes the messages of n neighbouring chunks to the data file, as one.
func (j *Journal) replaceChunks(t *Topic, first, n int, batch []message.Message) error {
	f, err := j.dataFile()
	if err != nil {
		return err
	}
	old := t.chunks[first : first+n] // only this goroutine changes them
	one := &chunk{first: old[0].first, count: len(batch), sealed: true}
	if err := f.write(one, batch, &j.scratch); err != nil {
		return err
	}
	for _, c := range old {
		t.subtractUsage(c)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chunks = slices.Replace(t.chunks, first, first+n, one)
	return nil
}

const chunksPerJoin = 8 // small chunks that become one

// joinChunks merges the chunk at index last with those before it, if enough of them have about the same size. With thousands of topics,
// each has only a few messages in memory when memory is full, so a large backlog would have too many chunks. Merging only similar sizes
// writes each message two or three times at most.
func (j *Journal) joinChunks(t *Topic, last int) error {
	for first := last - chunksPerJoin + 1; first >= 0; last, first = first, first-chunksPerJoin+1 {
		small := t.chunks[first : last+1] // only this goroutine changes them
		size := 0
		for i, c := range small {
			size += c.length
			if c.file == nil || c.damaged || c.sizeClass() != small[chunksPerJoin-1].sizeClass() || i > 0 && c.first != small[i-1].end() {
				return nil
			}
		}
		if size > 2*diskChunk {
			return nil
		}
		var batch []message.Message
		for _, c := range small {
			messages, err := c.load()
			if err != nil {
				return nil // the next reader of the chunk handles the error
			}
			batch = append(batch, messages...)
		}
		if err := j.replaceChunks(t, first, chunksPerJoin, batch); err != nil {
			return err
		}
	}
	return nil
}

// sizeClass is the same for chunks on disk whose sizes differ by less than eight times.
func (c *chunk) sizeClass() int { return bits.Len(uint(c.length)) / 3 }

// usage returns how many bytes of data files are needed, and how many of the others a snapshot would free.
func (j *Journal) usage() (used, unused int64) {
	for _, f := range j.files {
		used += f.used
		if f.used == 0 || f != j.writing && f.isSparse() {
			unused += f.size - f.used
		}
	}
	return used, unused
}

func (f *dataFile) isSparse() bool { return f.used > 0 && f.used < f.size/4 && !f.damaged }

// snapshot holds the state of all topics at one moment while it is being saved.
type snapshot struct {
	index  uint64              // of the last entry in it
	head   []byte              // the index of all topics
	memory [][]message.Message // of the chunks that are in no data file
	data   string              // the directory of the data files
	dirty  []*dataFile         // to be synced first
	unused []*dataFile         // files that the snapshot does not refer to

	leads   bool // begun by the run loop, which waits for release before it changes anything
	release func()
	tidies  int // its place in a tidying, counted down to 1; 0 if it is no part of one

	failed []*dataFile // which could not be synced
	err    error
}

// capture fills s with the state after the last entry.
func (j *Journal) capture(s *snapshot) {
	defer s.release()
	if j.writing != nil && j.writing.used == 0 {
		j.writing = nil
	}
	s.index, s.data = j.index, filepath.Join(j.o.Dir, "data")
	var memory []*chunk
	s.head, memory = appendHead(j.lastFile, j.allTopics(), false)
	for _, c := range memory {
		s.memory = append(s.memory, c.messages)
	}
	for _, f := range j.files {
		if f.used == 0 && f != j.writing {
			s.unused = append(s.unused, f)
		} else if f.isDirty {
			f.isDirty = false
			s.dirty = append(s.dirty, f)
		}
	}
}

// appendHead returns the first block of a snapshot, and the chunks whose messages follow it.
func appendHead(lastFile uint64, topics []*Topic, portable bool) (head []byte, follow []*chunk) {
	format := byte(snapshotFormat)
	for _, t := range topics {
		if t.Retains() {
			format = retainingFormat
		}
	}
	head = binary.AppendUvarint([]byte{format}, lastFile)
	head = binary.AppendUvarint(head, uint64(len(topics)))
	for _, t := range topics {
		var some []*chunk
		head, some = t.appendIndex(head, format, portable)
		follow = append(follow, some...)
	}
	for _, t := range topics {
		head = t.appendTrailer(head)
	}
	return head, follow
}

// startSnapshot stores the state of all topics in the background.
func (j *Journal) startSnapshot() {
	if err := j.compactFiles(); err != nil {
		j.o.Log.Error("failed to compact data files of the journal", "err", err)
		j.snapshotAt, j.tidying.snapshots = time.Now().Add(snapshotRetry), 0 // the log keeps everything until then
		return
	}
	captured, saved := make(chan struct{}), make(chan *snapshot, 1)
	s := &snapshot{leads: j.replica == nil || j.replica.leads, release: sync.OnceFunc(func() { close(captured) })}
	s.tidies = j.tidying.snapshots
	j.saving.Store(s)
	j.saved, j.written = saved, 0
	go func() {
		if j.replica != nil {
			<-j.replica.opened
		}
		s.err = j.store.Save()
		j.saving.Store(nil) // it may not have been captured
		s.release()
		if s.tidies == 1 && s.err == nil {
			if err := j.store.Trim(); err != nil { // the next write opens the log again
				j.o.Log.Warn("failed to trim the log of the journal", "err", err)
			}
		}
		saved <- s
	}()
	if s.leads {
		<-captured
	}
}

// write writes the snapshot, after the data files that it refers to.
func (s *snapshot) write(w io.Writer) error {
	var failed error
	for _, f := range s.dirty {
		if err := f.file.Sync(); err != nil {
			failed = errors.Join(failed, err)
			s.failed = append(s.failed, f)
		}
	}
	if failed == nil && len(s.dirty) > 0 {
		failed = files.SyncDir(s.data)
	}
	if failed != nil {
		return failed
	}
	if err := writeBlock(w, s.head); err != nil {
		return err
	}
	var b []byte
	for _, batch := range s.memory {
		b = appendMessages(b[:0], batch)
		if err := writeBlock(w, b); err != nil {
			return err
		}
	}
	return nil
}

func writeBlock(w io.Writer, b []byte) error {
	if _, err := w.Write(binary.LittleEndian.AppendUint32(nil, uint32(len(b)))); err != nil {
		return err
	}
	_, err := w.Write(b)
	return err
}

func readBlock(r io.Reader) ([]byte, error) {
	var n [4]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return nil, err
	}
	b := make([]byte, binary.LittleEndian.Uint32(n[:]))
	_, err := io.ReadFull(r, b)
	return b, err
}

// snapshotSaved handles the result of a snapshot. After a success it removes the data files that are no longer needed.
func (j *Journal) snapshotSaved(s *snapshot) {
	j.saved = nil
	if s.tidies > 0 {
		defer j.tidied(s.err)
	}
	if s.err != nil {
		j.snapshotAt = time.Now().Add(snapshotRetry)
		for _, f := range s.dirty {
			f.isDirty = true
		}
		if !errors.Is(s.err, errLeaderChanged) {
			j.failures.Add(1)
			j.o.Log.Error("failed to save a snapshot of the journal", "err", s.err)
		}
		for _, f := range s.failed {
			if f.failed = true; f == j.writing {
				j.writing = nil
			}
		}
		return
	}
	for _, f := range j.files {
		if f.file != nil && !f.isDirty && f != j.writing {
			_ = f.file.Close() // synced, and read by path
			f.file = nil
		}
	}
	for _, f := range s.unused {
		if !f.obsolete || j.sending.Load() > 0 { // the next snapshot removes them
			f.obsolete = true
			continue
		}
		delete(j.files, f.number)
		if err := f.remove(); err != nil {
			j.o.Log.Error("failed to remove a data file of the journal", "err", err)
		}
	}
}

func (f *dataFile) remove() error {
	if f.file != nil {
		_ = f.file.Close()
	}
	if err := os.Remove(f.path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// compactFiles copies the needed chunks out of files that are mostly unused or could not be synced.
func (j *Journal) compactFiles() error {
	if j.tidying.snapshots > 0 && j.writing != nil && j.writing.isSparse() {
		j.writing = nil
	}
	sparse := map[*dataFile]bool{}
	for _, f := range j.files {
		if j.shouldCompact && f != j.writing && f.isSparse() || f.failed && f.used > 0 {
			sparse[f] = true
		}
	}
	if len(sparse) == 0 {
		return nil
	}
	for _, t := range j.allTopics() {
		for i, c := range t.chunks { // only this goroutine changes them
			if c.file == nil || !sparse[c.file] {
				continue
			}
			batch, err := c.load()
			if errors.Is(err, errDamaged) && !c.file.failed && !j.failReplica(err) {
				t.mu.Lock()
				t.setDamaged(c, err)
				t.mu.Unlock()
				c.file.damaged = true
				continue
			}
			if err != nil {
				return fmt.Errorf("read messages of topic %s: %w", t.name, err)
			}
			if err := j.replaceChunks(t, i, 1, batch); err != nil {
				return err
			}
		}
	}
	return nil
}
