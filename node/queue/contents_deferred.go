package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

func hasDueTimes(batch []message.Message) bool {
	return slices.ContainsFunc(batch, func(m message.Message) bool { return m.Due != 0 })
}

// pushLoaded appends messages to memory, or defers them. q.mu is held.
func (q *contents) pushLoaded(batch []message.Message) {
	if hasDueTimes(batch) {
		batch = q.deferNotDue(batch)
	}
	q.memory.Push(batch, nil)
}

// deferNotDue defers the messages that are not due yet and returns the others.
func (q *contents) deferNotDue(batch []message.Message) []message.Message {
	wall, now := q.clock()
	// Timers go by clockDiff, which may be slightly ahead. A message that is due for them must be due
	// here too, or its key would be woken and evicted again and again.
	wall = max(wall, now+q.clockDiff)
	var others []message.Message
	for _, m := range batch {
		m.Due -= m.DueAhead(wall) // corrects a due time that was set by a clock ahead of this one
		if m.Due > wall {
			q.pushDeferred(m, now)
		} else {
			m.Due = 0
			others = append(others, m)
		}
	}
	return others
}

// onThisClock returns a copy of a batch in which due times that were set by a clock ahead of this
// node's are corrected. wall is the current time, in ns since the Unix epoch.
func onThisClock(batch []message.Message, wall int64) []message.Message {
	batch = slices.Clone(batch)
	for i := range batch {
		batch[i].Due -= batch[i].DueAhead(wall)
	}
	return batch
}

// splitUnloaded divides a batch that was read from the disk queue. toDisk has the deferred messages
// for which the memory budget has no room, and load has all others. The caller writes toDisk back to
// the disk queue, which keeps them apart until they are due. q.mu is held.
func (q *contents) splitUnloaded(batch []message.Message) (load, toDisk []message.Message) {
	if q.options.budget == nil || !hasDueTimes(batch) {
		return batch, nil
	}
	wall, _ := q.clock()
	room := q.options.budget.Left(membudget.Waiting) + q.footprint.reading // which stands for this batch
	toDisk, load = memqueue.Split(batch, func(m *message.Message) bool {
		delay := m.Due - m.DueAhead(wall) - wall
		room -= int64(len(m.Body)) + waitingCost
		return q.mustUnload(delay) || (delay > shortDelay && room < 0)
	})
	return load, onThisClock(toDisk, wall)
}

// pushDeferred keeps a message in memory until it is due. A durable one may instead wait in its
// journal, if the delay is long or memory is short. m.Due is on the wall clock, and now is on the
// monotonic clock. q.mu is held.
func (q *contents) pushDeferred(m message.Message, now int64) {
	wall := now + q.clockDiff
	unload := q.mustUnload(m.Due - wall)
	if unload && m.Durable() && !q.hasKeys() {
		q.answerJournal(&m, Requeued)
	} else if m, kept := q.order.Delay(m, wall, unload); kept {
		m.Due -= q.clockDiff
		q.deferred.Push(m)
		q.timer.set(now, m.Due)
	}
}
