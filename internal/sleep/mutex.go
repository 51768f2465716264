package sleep

import (
	"context"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// Mutex is a lock whose holder may wait for another node or a timer. On virtual time a goroutine that waits for a sync.Mutex keeps the
// clock from moving, so that such a holder never gets its answer; one that waits for this lock does not. The zero value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{} // capacity 1
}

// Lock waits until the lock is free, and takes it.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// LockContext is like Lock, but gives up with the error of ctx when that is done.
func (m *Mutex) LockContext(ctx context.Context) error {
	select {
	case m.slot() <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TryLock locks m unless it is held, and reports whether it has.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

func (m *Mutex) slot() chan<- struct{} {
	invariants.Lag()
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Unlock frees the lock, which the caller holds.
func (m *Mutex) Unlock() { <-m.held }
