package timetable

import (
	"strings"
	"sync"
)

const (
	// maxCached bounds the cache in bytes. That is enough for the schedules of the largest mesh, each in its stored and
	// its normal form.
	maxCached = 64 << 20

	// maxStored is the size of a policy. A longer value is never in force, so it is not looked up again.
	maxStored = 2048

	// entryBytes estimates the memory of a parsed entry, without its text.
	entryBytes = 1 << 10
)

// cache holds the valid values that were parsed. A topic's settings are parsed each time that its policy is looked up,
// and loading a zone reads a file.
var cache = struct {
	sync.Mutex
	tables map[string]*Table
	bytes  int
}{tables: map[string]*Table{}}

// Parse reads a schedule, as a user writes it or in its stored form. Its errors are of the type *Error.
func Parse(value string) (*Table, error) {
	cache.Lock()
	t := cache.tables[value]
	cache.Unlock()
	if t != nil {
		return t, nil
	}
	t, err := parse(value)
	if err != nil || len(value) > maxStored {
		return t, err
	}
	cache.Lock()
	defer cache.Unlock()
	size := len(value) + 2*len(t.text) + len(t.Entries)*entryBytes
	if cache.bytes += size; cache.bytes > maxCached {
		clear(cache.tables)
		cache.bytes = size
	}
	cache.tables[strings.Clone(value)] = t
	return t, nil
}
