package schedule

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/timetable"
)

// progress is what a home remembers of a topic's schedule. Its times are Unix seconds, and 0 is none.
//
// It is stored as "PLAN THROUGH ENDED MARK...". Release 1.0.0 reads and writes only the first two words, which for it
// are the checksum of the stored schedule and the time up to which that owes no tick.
type progress struct {
	// plan is the checksum of the stored schedule, or noPlan.
	plan uint64

	// ended is the time up to which the entries that have gone owed no tick.
	ended int64

	// marks has a mark for each entry, in their order. It is nil if the schedule has ended, or if release 1.0.0 has
	// written the note. That release's THROUGH is then in ended.
	marks []mark
}

// mark is the progress of one entry.
type mark struct {
	// id is the entry's timetable.Entry.ID.
	id uint64

	// start is the entry's stored start, by which one that was removed and set again is noticed, or switchedOff.
	start int64

	// through is the time up to which no tick is owed.
	through int64

	// last is the time of the last tick that was published.
	last int64
}

const (
	// noPlan stands for a schedule that has ended, or has never begun.
	noPlan = 0

	// switchedOff is the start of an entry that is off.
	switchedOff = -1

	headForm = "%x %d"
	markForm = "%x:%d:%d:%d"
)

// through returns the latest time up to which any entry, present or gone, owes no tick.
func (p progress) through() int64 {
	latest := p.ended
	for _, m := range p.marks {
		latest = max(latest, m.through)
	}
	return latest
}

func (p progress) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, headForm, p.plan, p.through())
	if p.marks != nil {
		fmt.Fprintf(&b, " %d", p.ended)
	}
	for _, m := range p.marks {
		fmt.Fprintf(&b, " "+markForm, m.id, m.start, m.through, m.last)
	}
	return b.String()
}

// parseProgress reads a note. If its marks cannot be read, the first two words still prevent a repeat.
func parseProgress(note string) progress {
	var head progress
	if _, err := fmt.Sscanf(note, headForm, &head.plan, &head.ended); err != nil {
		return progress{}
	}
	words := strings.Fields(note)
	if len(words) < 4 {
		return head
	}
	p := progress{plan: head.plan, marks: make([]mark, len(words)-3)}
	if _, err := fmt.Sscan(words[2], &p.ended); err != nil {
		return head
	}
	for i := range p.marks {
		m := &p.marks[i]
		if _, err := fmt.Sscanf(words[3+i], markForm, &m.id, &m.start, &m.through, &m.last); err != nil {
			return head
		}
	}
	return p
}

// closed returns the progress after the schedule has ended.
func (p progress) closed() progress { return progress{plan: noPlan, ended: p.through()} }

// longestWait is how far the clock may be set back for a schedule to simply wait until it has caught up.
const longestWait = 5 * time.Minute

// isAhead reports whether a time was recorded by a clock that has since been set far back.
func isAhead(recorded int64, now time.Time) bool { return recorded > now.Add(longestWait).Unix() }

// unlessAhead returns a recorded time, or none if it isAhead.
func unlessAhead(recorded int64, now time.Time) int64 {
	if isAhead(recorded, now) {
		return 0
	}
	return recorded
}

// startOf returns the mark.start of an entry.
func startOf(e timetable.Entry) int64 {
	switch {
	case e.Off:
		return switchedOff
	case e.Start.IsZero():
		return 0
	}
	return e.Start.Unix()
}

// continuesAs reports whether an entry has been running since its mark was recorded. One in a config file has no start,
// and also takes over from the same entry of the mesh.
func (m mark) continuesAs(e timetable.Entry) bool {
	start := startOf(e)
	return m.start == start || (start == 0 && m.start != switchedOff)
}

// withMarks gives a note of release 1.0.0 its mark, if the table still has the entry that it is about.
func (p progress) withMarks(table *timetable.Table) progress {
	if p.marks != nil || p.plan == noPlan {
		return p
	}
	for _, e := range table.Entries {
		if timetable.Checksum(e.Stored()) != p.plan {
			continue
		}
		m := mark{id: e.ID, start: startOf(e), through: p.ended}
		// Without a start, the time may as well be that at which a node first saw the entry.
		if m.start > 0 && m.through > m.start && e.Next(time.Unix(m.through-1, 0)).Unix() == m.through {
			m.last = m.through
		}
		return progress{plan: p.plan, marks: []mark{m}}
	}
	return p
}

// markOf returns the mark of an entry, or the zero mark.
func (p progress) markOf(e timetable.Entry) (_ mark, found bool) {
	if i := slices.IndexFunc(p.marks, func(m mark) bool { return m.id == e.ID }); i >= 0 {
		return p.marks[i], true
	}
	return mark{}, false
}

// lastOf returns the last tick that an entry has published, in its zone, or the zero time.
func (p progress) lastOf(e timetable.Entry) time.Time {
	if m, _ := p.markOf(e); m.last != 0 {
		return e.In(time.Unix(m.last, 0))
	}
	return time.Time{}
}

// under returns the progress with which a plan goes on. An entry that was running keeps its mark, whatever has happened
// to the others. Any other owes nothing before its start. Neither does it repeat a tick of an entry that has gone: it
// may be an edit of that one, which has run on until the change reached the home.
func (p progress) under(next plan, now time.Time) progress {
	p = p.withMarks(next.table)
	ended := unlessAhead(p.ended, now)
	for _, m := range p.marks {
		if _, stays := next.table.Find(m.id); !stays {
			ended = max(ended, unlessAhead(m.through, now))
		}
	}
	marks := make([]mark, len(next.table.Entries))
	for i, e := range next.table.Entries {
		m, found := p.markOf(e)
		if !found || !m.continuesAs(e) {
			m.through, m.last = unlessAhead(m.through, now), unlessAhead(m.last, now)
			if !e.Off {
				m.through = max(m.through, ended, min(next.starts[i].Unix(), now.Unix()))
			}
		}
		m.id, m.start = e.ID, startOf(e)
		marks[i] = m
	}
	return progress{timetable.Checksum(next.stored), ended, marks}
}
