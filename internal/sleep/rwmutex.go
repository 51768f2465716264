package sleep

import (
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// RWMutex is to sync.RWMutex what Mutex is to sync.Mutex. Without a writer, a reader pays two atomic additions, as it does there.
// The zero value is unlocked.
type RWMutex struct {
	state  atomic.Int64  // the number of readers, minus writerBias while a writer has or wants the lock
	writer Mutex         // held by that writer
	idle   chan struct{} // capacity 1; signals that the last reader may have left
}

const writerBias = 1 << 40

// RLock waits until no writer has or wants the lock, and takes it for reading.
func (m *RWMutex) RLock() {
	invariants.Lag()
	if m.TryRLock() {
		return
	}
	m.writer.Lock()
	m.state.Add(1)
	m.writer.Unlock()
}

// TryRLock is like RLock, but reports false instead of waiting.
func (m *RWMutex) TryRLock() bool {
	if m.state.Add(1) > 0 {
		return true
	}
	m.RUnlock()
	return false
}

// RUnlock undoes RLock or TryRLock.
func (m *RWMutex) RUnlock() {
	if m.state.Add(-1) == -writerBias {
		Signal(m.idle)
	}
}

// Lock keeps new readers out, and waits for the present ones.
func (m *RWMutex) Lock() {
	m.writer.Lock()
	if m.idle == nil {
		m.idle = make(chan struct{}, 1)
	}
	m.state.Add(-writerBias)
	for m.state.Load() != -writerBias {
		<-m.idle
	}
}

// TryLock takes the lock unless there are readers, and reports whether it has. It waits only for another writer.
func (m *RWMutex) TryLock() bool {
	m.writer.Lock()
	taken := m.state.CompareAndSwap(0, -writerBias)
	if !taken {
		m.writer.Unlock()
	}
	return taken
}

// Unlock undoes Lock or TryLock.
func (m *RWMutex) Unlock() {
	m.state.Add(writerBias)
	m.writer.Unlock()
}
