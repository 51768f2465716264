//go:build seeded

package seeded

import (
	"os"
	"sync/atomic"
)

var (
	chosen = Fault(os.Getenv(Variable))
	times  atomic.Uint64
)

// Sometimes reports whether to inject f now: on every nth call, if f is the chosen fault.
func Sometimes(f Fault, n uint64) bool { return f == chosen && times.Add(1)%n == 0 }

// Choose injects a fault into the nodes of this process, none of which may run now.
func Choose(f Fault) { chosen = f }
