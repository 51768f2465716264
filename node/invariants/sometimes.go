package invariants

import (
	"maps"
	"sync"
)

var happened = struct {
	sync.Mutex
	times map[string]int
}{times: map[string]int{}}

// Sometimes counts an event that a search of the simulation has to bring about: a fault, a rare path, or a check that could have failed. The
// search finds the calls with a literal name in the source, and fails for each that was never made.
func Sometimes(name string) {
	if On {
		happened.Lock()
		defer happened.Unlock()
		happened.times[name]++
	}
}

// Happened returns how often Sometimes was called with each name.
func Happened() map[string]int {
	happened.Lock()
	defer happened.Unlock()
	return maps.Clone(happened.times)
}
