package spool

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
)

// A stock nsqd and earlier releases know no delay files. So Close joins them to the queue: it appends their due times
// to the due file, and renames them to the queue's last data files. Their indexes stay. Open splits them off again if
// the due file ends with a seal, which shows that nobody has used the queue since.
//
// A message is in one file at every step. If a crash or another program leaves it in the queue, it has its due time
// there, and its channel defers it when it is read.

// sealOf returns the entry which says that the due file is exact for a meta file. Readers skip it, as it has no id.
func sealOf(s state) []byte { return appendDue(nil, 0, int64(crc32.ChecksumIEEE(s.encode()))) }

// joinAndSeal is the last step in closing the queue of a channel. After an error no message is lost.
func (q *Queue) joinAndSeal() error {
	defer q.closeAll()
	q.delays.stopTimer()
	inexact := q.forgetTaken()
	q.logFailure("failed to compact due times of disk queue", inexact)
	if err := q.joinDelays(); err != nil {
		return fmt.Errorf("append deferred messages to disk queue %s: %w", q.files.name, err)
	}
	if inexact != nil || q.due.count == 0 || q.due.hasCopies() {
		return nil
	}
	if s, known, _ := q.files.loadMeta(); known {
		_ = q.due.append(sealOf(s)) // without it the next start only takes longer
	}
	return nil
}

// joinDelays renames the delay files to the queue's last data files. It first removes their holes and
// syncs their due times to the due file, so that a crash at any step loses neither. q.mu is held.
func (q *Queue) joinDelays() error {
	store := &q.delays.store
	if len(store.all) == 0 {
		return nil
	}
	if err := errors.Join(q.due.load(q.o.Clock.Now(), q.o.MaxDefer), store.closeHoles()); err != nil {
		return err
	}
	var times []byte
	for e := range store.entries {
		times = appendDue(times, e.id, e.due)
	}
	if err := errors.Join(q.due.append(times), q.due.sync()); err != nil {
		return err
	}
	if q.unread == 0 { // a stock nsqd takes a file without unread records for damaged
		if err := q.clear(); err != nil {
			return err
		}
	}
	if err := q.files.saveMeta(q.state()); err != nil { // a start needs it to find the files that follow
		return err
	}
	for _, f := range store.all {
		for q.write.offset > 0 || q.files.size(q.write.file) > 0 {
			q.write = q.write.nextFile()
		}
		if err := q.files.disk.Rename(f.path+dataSuffix, q.files.dataPath(q.write.file)); err != nil {
			return err
		}
		q.write.offset = f.size
		q.unread += int64(len(f.slots))
	}
	store.all, store.current = nil, nil
	return q.files.saveMeta(q.state())
}

// unsealAndSplit undoes joinAndSeal before the queue is loaded, and reports whether the due file is exact.
func (q *Queue) unsealAndSplit() (exact bool, err error) {
	s, dueBytes, sealed := q.files.readSeal()
	if !sealed || q.files.disk.Truncate(q.files.duePath(), dueBytes) != nil {
		return false, nil
	}
	joined, err := q.delays.store.list()
	if err != nil || len(joined) == 0 {
		return err == nil, err
	}
	first := position{file: s.write.file + 1 - int64(len(joined))}
	records, intact := q.files.countJoined(joined, first.file)
	if !intact || first.before(s.read) || records*dueSize > dueBytes {
		q.o.Log.Warn("index of deferred messages is damaged or missing; they wait in the disk queue, with their due times",
			"queue", q.files.name)
		return false, nil
	}
	s.depth -= records
	s.write = first
	if s.read != first {
		s.write = position{first.file - 1, max(q.files.size(first.file-1), 0)}
	}
	if err := q.files.overwriteMeta(s); err != nil { // if a power cut undoes this, load counts the records
		return false, err
	}
	for i, f := range slices.Backward(joined) { // backward, so that a crash leaves no gap in the queue
		if err := q.files.disk.Rename(q.files.dataPath(first.file+int64(i)), f.path+dataSuffix); err != nil {
			return false, err
		}
	}
	if err := q.files.disk.SyncDir(q.files.delayDir()); err != nil { // the renames must last before the due times go
		return false, err
	}
	return true, q.files.disk.Truncate(q.files.duePath(), dueBytes-records*dueSize)
}

// readSeal reports whether the due file is sealed for the meta file. It returns the latter, and where the seal begins.
func (f *queueFiles) readSeal() (s state, offset int64, sealed bool) {
	info, err := f.disk.Stat(f.duePath())
	if err != nil {
		return s, 0, false
	}
	file, err := f.disk.Open(f.duePath(), os.O_RDONLY)
	if err != nil {
		return s, 0, false
	}
	defer file.Close()
	last, offset := make([]byte, dueSize), max(info.Size-dueSize, 0)
	_, err = file.ReadAt(last, offset)
	s, known, _ := f.loadMeta()
	return s, offset, err == nil && known && bytes.Equal(last, sealOf(s))
}

// countJoined counts the records in the data files from first on, if those are just what the indexes describe.
func (f *queueFiles) countJoined(joined []*delayFile, first int64) (records int64, intact bool) {
	for i, file := range joined {
		n := first + int64(i)
		index, err := file.readIndex(f.dataPath(n), f.size(n))
		_, missing := f.disk.Stat(file.path + dataSuffix)
		hasHoles := slices.ContainsFunc(index.entries, (*delay).isHole) // in a joined file, holes are damage
		if err != nil || !index.exact || hasHoles || missing == nil {
			return 0, false
		}
		records += int64(len(index.entries))
	}
	return records, !f.exists(first + int64(len(joined)))
}
