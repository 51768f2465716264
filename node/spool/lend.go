package spool

import (
	"github.com/nsqmesh/nsqmesh/node/invariants"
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
func (q *Queue) Release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isLending() && q.markUsed() == nil {
		q.unsynced += q.lent.records
		q.endLoan()
		q.endRead()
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
	now, s := q.o.Clock.Now(), q.state()
	for i := range batch {
		if batch[i].Due > now {
			q.due.remember(&batch[i], now)
		}
	}
	q.read, q.lent = s.read, nil
	q.setUnread(s.depth)
	return true
}
