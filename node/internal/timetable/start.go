package timetable

import (
	"strings"
	"time"
)

// The mesh stores with a schedule when it was set, because the topic's home may learn of it much later. That time is a
// part of the stored value, so that the two always change together. Users see the value without it.

const startMark = " #since "

// WithStart returns the form in which the mesh stores a schedule.
func WithStart(text string, start time.Time) string {
	return text + startMark + start.UTC().Format(time.RFC3339)
}

// CutStart undoes WithStart. The time is zero if the value has none.
func CutStart(stored string) (text string, start time.Time) {
	text, rest, _ := strings.Cut(stored, startMark)
	start, err := time.Parse(time.RFC3339, rest)
	if err != nil {
		return stored, time.Time{}
	}
	return text, start
}
