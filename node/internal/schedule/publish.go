package schedule

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// tick is a message that an entry owes.
type tick struct {
	// entry is the index in the table, and in progress.marks.
	entry int

	at   time.Time
	body string

	// lot orders the ticks of one second.
	lot uint64
}

// publish stores the latest tick that the home lacks of each entry, and the starts of new entries.
func (v *visit) publish() error {
	note := v.home.TickNote()
	v.limits = v.queue.Policy()
	v.progress = parseProgress(note).under(v.plan, v.now)
	if text := v.progress.String(); text != note {
		v.home.SetTickNote(text)
		if err := v.home.Sync(); err != nil {
			return err
		}
	}
	ticks, obstacle := v.owed()
	v.due = v.due || len(ticks) > 0 || obstacle != nil
	err := v.put(ticks)
	if refused := errors.Is(err, queue.ErrFull) || errors.Is(err, queue.ErrNoField); refused && len(ticks) > 1 {
		err = v.putEach(ticks)
	}
	return cmp.Or(err, obstacle)
}

// owed returns the ticks to publish, the oldest first, so that under replace the newer one stays, and under unique the
// older. obstacle says why some entry cannot have its own.
func (v *visit) owed() (ticks []tick, obstacle error) {
	for i, e := range v.table.Entries {
		if e.Off {
			continue
		}
		through := time.Unix(v.progress.marks[i].through, 0).UTC()
		at, isOwed := e.Latest(through, v.now)
		body := e.Message(at)
		switch {
		case isAhead(through.Unix(), v.now) && !e.Next(v.now).After(through):
			obstacle = fmt.Errorf("the clock was set back, and the ticks until %s count as published; unset the schedule and set it again to repeat them",
				through.Format(time.RFC3339))
		case !isOwed:
		case v.o.MaxMsgSize > 0 && int64(len(body)) > v.o.MaxMsgSize:
			obstacle = fmt.Errorf("the tick of %s has %d bytes, and --max-msg-size allows %d", e.Times, len(body), v.o.MaxMsgSize)
		default:
			ticks = append(ticks, tick{i, at, body, v.lotOf(body, at)})
		}
	}
	slices.SortStableFunc(ticks, func(a, b tick) int { return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.lot, b.lot)) })
	return ticks, obstacle
}

// lotOf draws a tick's place among those of its second. A tick that replaces another goes to the end of the queue, so
// in a fixed order, a job that outlasts its period would always come next, and the others never. Ticks with one id, or
// without any, get the same lot, and keep the order of their entries.
func (v *visit) lotOf(body string, at time.Time) uint64 {
	id, replaces := v.jobID(body)
	if !replaces {
		return 0
	}
	sum := sha256.Sum256(fmt.Append(nil, at.Unix(), " ", id))
	return binary.BigEndian.Uint64(sum[:])
}

// put stores ticks in one write with the progress that they make.
func (v *visit) put(ticks []tick) error {
	if len(ticks) == 0 {
		return nil
	}
	if v.o.IsDoomed(v.topic, "") {
		return errDoomed
	}
	after := v.progress
	after.marks = slices.Clone(after.marks)
	var bodies []string
	for _, t := range ticks {
		m := &after.marks[t.entry]
		outdated, repeated := v.compare(t, after.marks)
		if !outdated && !repeated {
			bodies = append(bodies, t.body)
		}
		if m.through = t.at.Unix(); !outdated {
			m.last = m.through
		}
	}
	if bodies == nil {
		v.home.SetTickNote(after.String())
		v.progress = after
		return v.home.Sync()
	}
	err := v.home.PutTicks(v.queue, bodies, v.progress.String(), after.String())
	if err == nil {
		v.progress = after
	}
	return err
}

// putEach stores as many ticks as the topic takes, after it has refused them together. The entry that has waited
// longest comes first, so that all get their turns in a topic with little room.
func (v *visit) putEach(ticks []tick) (failed error) {
	marks := v.progress.marks
	slices.SortStableFunc(ticks, func(a, b tick) int { return cmp.Compare(marks[a.entry].through, marks[b.entry].through) })
	for _, t := range ticks {
		failed = cmp.Or(failed, v.put([]tick{t}))
	}
	return failed
}

// compare judges a tick by the last ones of all entries, because several may stand for one job. It is outdated if it
// would replace a later tick, and repeated if another entry with the same body has got to the same time.
func (v *visit) compare(t tick, marks []mark) (outdated, repeated bool) {
	id, replaces := v.jobID(t.body)
	for i, e := range v.table.Entries {
		last := time.Unix(marks[i].last, 0)
		if last.Before(t.at) || isAhead(last.Unix(), v.now) {
			continue
		}
		if e.Body == v.table.Entries[t.entry].Body && e.Next(t.at.Add(-time.Second)).Equal(t.at) {
			repeated = true
		}
		if other, hasID := v.jobID(e.Message(last)); replaces && hasID && other == id && last.After(t.at) {
			outdated = true
		}
	}
	return outdated, repeated
}

// jobID returns the id by which a message of the topic replaces others, if it does.
func (v *visit) jobID(body string) (id string, replaces bool) {
	if v.limits == nil || v.limits.Replace.IsZero() {
		return "", false
	}
	id, presence := v.limits.Replace.JobID(body, v.limits.RequireFields)
	return id, presence == field.Set
}
