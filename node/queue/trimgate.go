package queue

import (
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// trimGate keeps drop-oldest out of a queue while messages are moved out. It would count a moved message as lost. It would also count a
// message twice that is being made safer, and could drop the copy just before the original is removed.
//
// A publisher does not wait at the gate, because the move itself may be publishing. The move trims for it afterwards.
type trimGate struct {
	lock sleep.RWMutex
	owed atomic.Pointer[trimmer] // that was turned away
}

// trimmer is a topic or a channel.
type trimmer interface{ trimToPolicy() }

// enter reports whether drop-oldest may run now; if so, the caller must call leave afterwards. While messages are being
// moved it returns false, and q is trimmed when the move ends.
func (g *trimGate) enter(q trimmer) bool {
	if g.tryEnter() {
		return true
	}
	g.owed.Store(new(q))
	return g.tryEnter() // the move may have ended just before the store
}

// tryEnter reports whether messages may be dropped now, because none are being moved. The caller must then call leave.
func (g *trimGate) tryEnter() bool { return g.lock.TryRLock() }

func (g *trimGate) leave() { g.lock.RUnlock() }

// shut keeps drop-oldest and expiry out while messages are moved, until open. It waits for them, and for another move.
func (g *trimGate) shut() { g.lock.Lock() }

// open ends a move, and applies drop-oldest if a publisher had to skip that meanwhile.
func (g *trimGate) open() {
	g.lock.Unlock()
	if who := g.owed.Swap(nil); who != nil {
		(*who).trimToPolicy()
	}
}
