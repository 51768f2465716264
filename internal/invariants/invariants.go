// Package invariants has checks that are too costly for a product. They run in programs that are built with the tag "invariants";
// otherwise On is constantly false and the compiler removes them. It also has the hooks by which the simulation watches nodes.
package invariants

import (
	"fmt"
	"sync"
	"sync/atomic"
)

var handler atomic.Pointer[func(string)]

// Handle makes f get what Broken reports, until restore is called. f is called with locks of the node held.
func Handle(f func(what string)) (restore func()) {
	handler.Store(&f)
	return func() { handler.Store(nil) }
}

// Broken reports an invariant that does not hold. Without a handler it panics.
func Broken(format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	f := handler.Load()
	if f == nil {
		panic("broken invariant: " + what)
	}
	(*f)(what)
}

// Poison overwrites a buffer that is about to be reused, so that a reader who still has it gets nonsense at once instead of once in a while.
func Poison(b []byte) {
	if On {
		for i := range b {
			b[i] = 0xdb
		}
	}
}

// agreed holds the first value that Agree got for each key.
var agreed sync.Map

// Agree checks that all callers in this process have the same value for a key.
func Agree(key, value string) {
	if first, _ := agreed.LoadOrStore(key, value); first != value {
		Broken("%s is %s here, and %s elsewhere", key, value, first)
	}
}

// Forget forgets what Agree was told.
func Forget() { agreed.Clear() }
