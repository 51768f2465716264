package spool

import (
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A bookmark is a position as one number, which rises through the queue: the file above these bits, the offset in them.
const offsetBits = 40

// bookmark packs a position into one number, from which Browse can continue.
func (p position) bookmark() uint64 { return uint64(p.file)<<offsetBits | uint64(p.offset) }

// Browse decodes up to browseMessages at once. Its batches grow from firstBrowseBytes to pullBytes, because a page of a
// search may need only a few messages.
const (
	browseMessages   = 1024
	firstBrowseBytes = 60 << 10
)

// Browse calls yield with each message from a bookmark on, and with its bookmark, until yield returns false. 0 is the front of the queue.
// It returns where to continue. The messages stay, and nobody waits while the files are read: a stored record never changes.
func (q *Queue) Browse(from uint64, yield func(bookmark uint64, m *message.Message) bool) (next uint64, err error) {
	if err := q.Unreadable(); err != nil {
		return from, err
	}
	q.mu.Lock()
	at, end := q.read, q.write
	q.mu.Unlock()
	if from > at.bookmark() {
		at = position{file: int64(from >> offsetBits), offset: int64(from & (1<<offsetBits - 1))}
	}
	var batch []message.Message
	for total := 0; at.before(end); {
		limit := min(max(firstBrowseBytes, total/4), pullBytes)
		batch = batch[:0]
		size, isFull := 0, false
		p, err := q.files.scan(at, end.limitFor(at.file), func(m message.Message) bool {
			batch, size = append(batch, m), size+message.HeaderSize+len(m.Body)
			isFull = size >= limit || len(batch) == browseMessages
			return !isFull
		})
		if err != nil && q.hasPassed(at.file) { // the file was read and removed meanwhile
			at = at.nextFile()
			continue
		}
		if err == nil {
			err = q.addDueTimes(batch)
		}
		if err != nil {
			return at.bookmark(), err
		}
		for i := range batch {
			if !yield(at.bookmark(), &batch[i]) {
				return at.bookmark(), nil
			}
			at.offset += recordHead + int64(len(batch[i].Body))
		}
		at.offset, total = p.end, total+size
		if !isFull { // the scan has met the end of the file, or damage
			at = at.after(p)
		}
	}
	return end.bookmark(), nil
}

func (q *Queue) hasPassed(file int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return file < q.read.file
}

// addDueTimes sets Due for the deferred messages of a batch. NSQ's records have no room for it, so a separate file has
// it.
func (q *Queue) addDueTimes(batch []message.Message) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return nil
	}
	now, err := q.beginRead()
	for i := 0; i < len(batch) && len(q.due.byID) > 0; i++ {
		if due := q.due.byID[batch[i].ID]; due > now {
			batch[i].Due = due
		}
	}
	return err
}
