package journal

import (
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A busy journal frees space in large steps, which cost little for each message. What they leave is tidied a few seconds after the last
// writes, by every replica for itself:
//
//   - A few unfinished messages are copied out of their chunks, so that they do not hold the finished ones.
//   - If the journal is quiet and its files are much larger than its messages, two snapshots free the log and the data files. A replica
//     that is away then needs a snapshot, but that is smaller than the log.

const (
	tidyDelay  = 5 * time.Second
	quietBytes = 1 << 20 // of entries in that time
	tidyBytes  = 4 << 20 // less is not worth freeing
	tidyFactor = 3       // files may be so many times larger than the messages: those in memory are in two snapshots
	thinShare  = 16      // a chunk is thin if at most one in so many of its messages is needed
)

// tidying is the state of that work. Only the goroutine that writes or applies entries uses it.
type tidying struct {
	at        time.Time // of the next check; zero if nothing was written since the last one
	traffic   int64     // bytes of entries since the last check
	snapshots int       // that are still to be saved
	left      int64     // excess bytes that the last tidying could not free
}

// wrote counts bytes that were added to the log.
func (j *Journal) wrote(bytes int) {
	j.written += int64(bytes)
	j.tidying.traffic += int64(bytes)
	if j.tidying.at.IsZero() {
		j.tidying.at = time.Now().Add(tidyDelay)
	}
}

// mayFreeMore reports whether reclaim should be called again, even without another entry.
func (j *Journal) mayFreeMore() bool {
	return len(j.toFree) > 0 || j.saved != nil || j.shouldCompact || j.written > j.o.logBytes || !j.tidying.at.IsZero() || j.tidying.snapshots > 0
}

// tidy thins out chunks and plans snapshots, if a check is due.
func (j *Journal) tidy() {
	t, begin := &j.tidying, time.Now()
	if t.at.IsZero() || begin.Before(t.at) || t.snapshots > 0 {
		return
	}
	quiet, worthwhile := t.traffic <= j.scale(quietBytes), int64(j.o.segmentBytes)
	if quiet {
		worthwhile = j.scale(tidyBytes)
	}
	if j.thinOut(worthwhile) {
		return
	}
	t.at, t.traffic = time.Time{}, 0
	if !quiet || len(j.toFree) > 0 {
		t.at = time.Now().Add(max(tidyDelay, freePause*time.Since(begin)))
		return
	}
	excess := j.excess()
	if t.left = min(t.left, excess); excess-t.left > j.scale(tidyBytes) {
		t.snapshots = 2 // data files go when neither of the last two needs them
	}
}

func (j *Journal) scale(bytes int) int64 { return int64(files.Scale(j.o.Dir, bytes)) }

// excess returns by how many bytes the files are larger than they should be.
func (j *Journal) excess() int64 {
	used, _ := j.usage()
	return max(0, DirSize(j.o.Dir)-tidyFactor*(used+j.memory))
}

// tidied handles the end of a snapshot that tidy has planned.
func (j *Journal) tidied(err error) {
	t := &j.tidying
	if t.snapshots--; err != nil {
		t.snapshots = 0 // until the next entry
	} else if t.snapshots == 0 {
		t.left = j.excess()
	}
}

// thinChunk is a chunk of which few messages are needed.
type thinChunk struct {
	topic  *Topic
	chunk  *chunk
	needed []uint64 // their numbers; one that several channels need is listed for each
}

// thinOut replaces thin chunks by their needed messages, if they have enough bytes together. It stops after a file's worth, because
// publishers wait for it, and then reports that there is more to do.
func (j *Journal) thinOut(worthwhile int64) (more bool) {
	var all []thinChunk
	var total, done int64
	for _, t := range j.allTopics() {
		all = append(all, t.thinChunks()...)
	}
	for _, thin := range all {
		total += thin.chunk.bytes()
	}
	if total < worthwhile {
		return false
	}
	for _, thin := range all {
		if done >= int64(j.o.segmentBytes) {
			return true
		}
		if thin.replace() == nil { // the next reader or writer of that file handles an error
			done += thin.chunk.bytes()
		}
	}
	return false
}

// thinChunks returns the topic's thin chunks.
func (t *Topic) thinChunks() (all []thinChunk) {
	t.mu.Lock()
	defer t.mu.Unlock()
	read := t.chunks[:t.chunkIndex(t.oldestNeeded())] // by all channels
	needed := make([][]uint64, len(read))
	for _, c := range t.cursors {
		for _, u := range c.allUnfinished() {
			if i := t.chunkIndex(u.number); i < len(read) && u.number >= read[i].first && len(needed[i]) <= read[i].count/thinShare {
				needed[i] = append(needed[i], u.number)
			}
		}
	}
	for i, c := range read {
		if n := len(needed[i]); n > 0 && n <= c.count/thinShare && !c.damaged {
			all = append(all, thinChunk{t, c, needed[i]})
		}
	}
	return all
}

// replace puts a chunk for each needed message in the place of the thin one, in memory or in a data file as that was.
func (thin thinChunk) replace() (err error) {
	t, old := thin.topic, thin.chunk
	messages := old.messages
	var file *dataFile
	if old.file != nil {
		if messages, err = old.load(); err != nil {
			return err
		}
		if file, err = t.journal.dataFile(); err != nil {
			return err
		}
	}
	var pieces []*chunk
	for _, number := range slices.Compact(slices.Sorted(slices.Values(thin.needed))) {
		piece, one := &chunk{first: number, count: 1, sealed: true}, []message.Message{messages[number-old.first]}
		if file == nil {
			one[0].Body = strings.Clone(one[0].Body) // bodies of a batch share their memory
			piece.messages, piece.size = one, sizeOf(one)
			t.addMemory(piece.size)
		} else if err := file.write(piece, one, &t.journal.scratch); err != nil {
			for _, written := range pieces {
				t.subtractUsage(written)
			}
			return err
		}
		pieces = append(pieces, piece)
	}
	t.subtractUsage(old)
	t.mu.Lock()
	defer t.mu.Unlock()
	i := t.chunkIndex(old.first)
	t.chunks = slices.Replace(t.chunks, i, i+1, pieces...)
	return nil
}
