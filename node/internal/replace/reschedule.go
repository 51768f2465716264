package replace

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// ErrChanged means that a message was not rescheduled, because it is not the one unfinished version of its job.
var ErrChanged = errors.New("the job has changed")

var (
	errGone     = fmt.Errorf("%w: it was finished, cancelled or rescheduled meanwhile", ErrChanged)
	errVersions = fmt.Errorf("%w: another unfinished message has its id and a different body", ErrChanged)
)

// entry names a message in the index.
type entry struct {
	log *journal.Topic

	// number is the message's sequence number in log.
	number uint64
}

// Reschedule is like Publish for a batch with one copy of the message old, but fails with ErrChanged unless that is still
// unfinished. So it revives no job, and overwrites no newer body. It may return revocations together with ErrChanged.
func (x *Index) Reschedule(old message.ID, batch []message.Message) ([]journal.Revocation, error) {
	w, err := x.planReschedule(old, &batch[0])
	if err != nil {
		return nil, err
	}
	return w.storeUnlessOvertaken(batch)
}

// rescheduling is a write that holds only if no other has changed its id since it was planned.
type rescheduling struct {
	write

	// old is the message that is to be replaced.
	old entry

	// seen lists all messages that had the job's id when the write was planned.
	seen []entry

	// overtaken is set by Choose if old has left the index since, or another message has got the id.
	overtaken bool
}

// planReschedule prepares the write in which m replaces the message old. It fails with ErrChanged if
// old is no longer unfinished, or if an unfinished message of the same job has another body.
func (x *Index) planReschedule(old message.ID, m *message.Message) (*rescheduling, error) {
	if err := x.catchUp(); err != nil {
		return nil, err
	}
	id := x.idOf(m)
	w := &rescheduling{write: write{index: x, why: message.ByReplace, ids: []messageID{id}}, seen: x.entriesOf(id.digest)}
	hasVersions := false
	for _, e := range w.seen {
		stored, err := e.log.ReadUnfinished(e.number)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnreadable, err)
		}
		if stored == nil {
			continue
		}
		hasVersions = hasVersions || stored.Body != m.Body
		if stored.ID == old {
			w.old = e
		}
	}
	switch {
	case w.old.log == nil || !id.replaces:
		return nil, errGone
	case hasVersions:
		return nil, errVersions
	}
	return w, nil
}

// entriesOf returns the messages that the index lists for an id, and leaves them there.
func (x *Index) entriesOf(id digest) (all []entry) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, l := range x.logs {
		for _, v := range l.ids.versionsOf(id) {
			all = append(all, entry{l.Topic, v.number})
		}
	}
	return all
}

func (w *rescheduling) storeUnlessOvertaken(batch []message.Message) ([]journal.Revocation, error) {
	defer w.index.changed()
	if err := w.index.sink.Replace(batch, w); err != nil {
		return nil, err
	}
	if w.overtaken {
		return w.revoked, errGone
	}
	return w.revoked, nil
}

// Choose runs in the order of the log, so no publish or cancel comes between its check and its choice. It cannot stop the
// write, so a copy that comes too late revokes itself.
func (w *rescheduling) Choose(first uint64) []journal.Revocation {
	id := w.ids[0].digest
	now := w.index.entriesOf(id)
	isNew := func(e entry) bool { return !slices.Contains(w.seen, e) }
	if slices.Contains(now, w.old) && !slices.ContainsFunc(now, isNew) {
		return w.write.Choose(first)
	}
	w.overtaken = true
	w.revoked = []journal.Revocation{{Log: w.index.sink, Number: first, Why: w.why}}
	w.revokedIDs = []digest{id}
	return w.revoked
}
