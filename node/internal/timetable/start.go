package timetable

import (
	"strings"
	"time"
)

// The mesh stores with each entry when it was set, because the topic's home may learn of it much later. That time is a
// part of the stored value, so that the two always change together. Users see the value without it.

const startMark = " #since "

// Stored returns the entry with its start, if it has one.
func (e Entry) Stored() string {
	if e.Start.IsZero() {
		return e.String()
	}
	return e.String() + startMark + e.Start.UTC().Format(time.RFC3339)
}

// Stored returns the form in which the mesh stores a schedule that replaces the one in force, which may be nil. An
// entry that is running goes on with the start that it has, which is none if it comes from a config file. The others
// start now, unless they are off.
func (t *Table) Stored(inForce *Table, now time.Time) string {
	all := make([]string, len(t.Entries))
	for i, e := range t.Entries {
		switch old, found := inForce.Find(e.ID); {
		case e.Off:
			e.Start = time.Time{}
		case found && !old.Off:
			e.Start = old.Start
		default:
			e.Start = now
		}
		all[i] = e.Stored()
	}
	return strings.Join(all, separator)
}

// Longest returns a stored form that is as long as any that the schedule can have, whichever entries are switched.
func (t *Table) Longest() string {
	all := make([]string, len(t.Entries))
	for i, e := range t.Entries {
		e.Off, e.Start = false, time.Unix(0, 0) // a start is longer than the word that switches it off
		all[i] = e.Stored()
	}
	return strings.Join(all, separator)
}

// cutStart splits the start off the end of a text. The time is zero if the text has none.
func cutStart(stored string) (text string, start time.Time) {
	text, rest, _ := strings.Cut(stored, startMark)
	start, err := time.Parse(time.RFC3339, rest)
	if err != nil {
		return stored, time.Time{}
	}
	return text, start
}
