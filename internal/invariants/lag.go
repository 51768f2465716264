package invariants

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

var longestLag atomic.Int64

// SetLag makes Lag wait for up to d, until restore is called.
func SetLag(d time.Duration) (restore func()) {
	longestLag.Store(int64(d))
	return func() { longestLag.Store(0) }
}

// Lag waits now and then, as a goroutine does on a busy machine. On virtual time all work is done before the next packet arrives, which
// would hide a race between the two. The caller holds no sync.Mutex.
func Lag() {
	if !On {
		return
	}
	if longest := longestLag.Load(); longest > 0 && rand.N(8) == 0 {
		time.Sleep(time.Duration(rand.N(longest)))
	}
}
