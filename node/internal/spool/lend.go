package spool

import (
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// loan counts the records that Lend has returned. A nil one has none.
type loan struct {
	records, bytes int64

	// traced holds the messages while a simulation listens, and is otherwise nil.
	traced []message.Message
}

func (l *loan) size() (records, bytes int64) {
	if l == nil {
		return 0, 0
	}
	return l.records, l.bytes
}

// addToLoan notes that a message was lent. q.mu is held.
func (q *Queue) addToLoan(m *message.Message) {
	if q.lent == nil {
		q.lent = new(loan)
	}
	l := q.lent
	l.records++
	l.bytes += recordHead + int64(len(m.Body))
	if invariants.Listening() {
		l.traced = append(l.traced, *m)
	}
}

// endLoan lets the files forget the lent messages. q.mu is held.
func (q *Queue) endLoan() {
	if q.isLending() {
		q.report(invariants.Unspooled, q.lent.traced)
		q.lent = nil
	}
}

func (q *Queue) isLending() bool { return q.lent != nil }

// Lend is like Take for the queue of a topic, but a crash brings the messages back until Release is
// called, or the queue is read further. Unlike Peek, it reads them only once.
func (q *Queue) Lend(into []message.Message, n int) ([]message.Message, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch, deferred, err := q.readBatch(into, n, true)
	q.subtract(int64(len(batch)-len(into)), deferred)
	return batch, err
}

// Release removes the lent messages, if there are any.
func (q *Queue) Release() { q.ReleaseCopied(nil) }

// ReleaseCopied is like Release for messages of which other queues have got copies. Its files keep them until it has
// called syncCopies, so that a power cut cannot take both. It does that once for many batches, and with the queue locked.
func (q *Queue) ReleaseCopied(syncCopies func() error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.isLending() || q.markUsed() != nil {
		return
	}
	if syncCopies == nil {
		q.forgetCopied()
	} else {
		records, bytes := q.copied.size()
		q.copied = &copiedRecords{records + q.lent.records, bytes + q.lent.bytes, syncCopies}
	}
	q.unsynced += q.lent.records
	q.endLoan()
	q.endRead()
}

// copiedRecords counts the released records whose copies may not be synced. A nil one has none.
type copiedRecords struct {
	records, bytes int64
	syncCopies     func() error
}

func (c *copiedRecords) size() (records, bytes int64) {
	if c == nil {
		return 0, 0
	}
	return c.records, c.bytes
}

// forgetCopied syncs the copies of the released messages, and lets the files forget those. It does so even after a
// failure, which the other queue makes up for: on a full disk, only the removal of the originals frees space. q.mu is held.
func (q *Queue) forgetCopied() {
	if q.copied != nil {
		q.logFailure("failed to sync disk queue", q.copied.syncCopies())
		q.copied = nil
	}
}

// Return puts the lent batch back at the front, which needs no write. It reports false if the loan has ended.
func (q *Queue) Return(batch []message.Message) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.isLending() {
		return false
	}
	q.stopEngine()
	now := q.o.Clock.Now()
	for i := range batch {
		if batch[i].Due > now {
			q.due.remember(&batch[i], now)
		}
	}
	q.read.offset -= q.lent.bytes
	q.setUnread(q.unread + q.lent.records)
	q.lent = nil
	return true
}
