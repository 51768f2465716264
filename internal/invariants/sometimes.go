package invariants

import (
	"maps"
	"sync"
)

var happened = struct {
	sync.Mutex
	times map[string]int
}{times: map[string]int{}}

// Sometimes counts a fault or rare path that the simulation must cover. A search over many runs finds these calls in
// the source by their literal names, and fails if one was never reached.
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
