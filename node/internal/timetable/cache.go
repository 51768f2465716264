package timetable

import (
	"strings"
	"sync"
)

// maxCached is above the number of policies that a mesh can have.
const maxCached = 1 << 14

// cache holds the valid values that were parsed. A topic's settings are parsed each time that its policy is looked up,
// and loading a zone reads a file.
var cache = struct {
	sync.Mutex
	tables map[string]*Table
}{tables: map[string]*Table{}}

// Parse reads a schedule. Its errors continue a sentence that begins with the text.
func Parse(text string) (*Table, error) {
	cache.Lock()
	t := cache.tables[text]
	cache.Unlock()
	if t != nil {
		return t, nil
	}
	t, err := parse(text)
	if err != nil {
		return nil, err
	}
	cache.Lock()
	defer cache.Unlock()
	if len(cache.tables) >= maxCached {
		clear(cache.tables)
	}
	cache.tables[strings.Clone(text)] = t
	return t, nil
}
