package diskspace

import (
	"sync"
	"time"
)

// turnTime is how long a journal has to free the space of history that it has removed. No other one removes any for the same shortage.
const turnTime = 20 * time.Second

// history records the retained messages that were removed early.
type history struct {
	mu sync.Mutex

	// turn is the only journal that may remove retained messages before turnUntil.
	turn      *journalSpace
	turnUntil time.Time

	// removed counts the messages that were removed since the node's start.
	removed int64

	// unreported counts those since the last TakeRemoved, by topic.
	unreported map[string]int64
}

// takeTurn reports whether a journal may drop retained messages to free space. If so, the others must wait for
// turnTime, so that they do not all drop messages for the same shortage.
func (h *history) takeTurn(j *journalSpace) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.turn != j && time.Now().Before(h.turnUntil) {
		return false
	}
	h.turn, h.turnUntil = j, time.Now().Add(turnTime)
	return true
}

// add counts retained messages that a topic has lost early to a nearly full disk.
func (h *history) add(topic string, messages int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unreported == nil {
		h.unreported = map[string]int64{}
	}
	h.unreported[topic] += messages
	h.removed += messages
}

// Removed counts the retained messages that were removed early because the disk was nearly full.
func (m *Manager) Removed() int64 {
	m.history.mu.Lock()
	defer m.history.mu.Unlock()
	return m.history.removed
}

// TakeRemoved returns how many retained messages each topic has lost early since the last call.
func (m *Manager) TakeRemoved() map[string]int64 {
	m.history.mu.Lock()
	defer m.history.mu.Unlock()
	removed := m.history.unreported
	m.history.unreported = nil
	return removed
}
