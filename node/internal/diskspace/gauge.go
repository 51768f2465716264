package diskspace

import "time"

// gaugePatience is how long a publish waits for the disk's free space. A local disk answers far sooner.
const gaugePatience = 2 * time.Millisecond

// reading is one answer of the disk about its space.
type reading struct {
	// free and total are in bytes. free is negative if it is unknown.
	free, total int64

	// uncounted is by how much a late disk may overrate free.
	uncounted int64

	// written is Manager.written from before the disk was asked.
	written int64

	// freshUntil is when the fastest writer could have used up the space above the reserve.
	freshUntil time.Time
}

// levelOf returns the level of this node's disk with so much free space.
func (m *Manager) levelOf(free, total int64) level {
	switch {
	case free < 0:
		return unlimited
	case m.hasReplicas.Load():
		return level{free, reserveForReplicas(total)}
	}
	return level{free, reserveOf(min(free+m.held.Load(), total), total)}
}

// measure asks the disk for its space, which may take long. If a late disk could hide that a limit is passed, it makes the
// disk commit first.
func (m *Manager) measure() level {
	const bytesPerNanosecond, longest = 20, 100 * time.Millisecond // no node writes that fast
	began, r := time.Now(), &reading{written: m.written.Load()}
	r.free, r.total = m.size()
	r.uncounted = m.late.uncounted(r.total)
	l := m.levelOf(r.free, r.total)
	mayBeBelow := func(limit int64) bool { return l.free >= limit && l.free-r.uncounted < limit }
	if m.hasJournal.Load() && (mayBeBelow(l.reserve) || mayBeBelow(l.floor()) || mayBeBelow(l.bottom())) {
		m.late.commit()
		r.free, _ = m.size()
		r.uncounted, l = 0, m.levelOf(r.free, r.total)
	}
	r.freshUntil = began.Add(min(time.Duration((l.free-r.uncounted-l.reserve)/bytesPerNanosecond), longest))
	m.reading.Store(r)
	return l
}

// inquire asks the disk for its space, but makes do with the last answer if it is slow. It deducts what journals have
// written since the answer.
func (m *Manager) inquire() level {
	if m.reading.Load() == nil {
		return m.measure()
	}
	m.sizing.await(gaugePatience, func() { m.measure() })
	return m.levelSince(m.reading.Load())
}

// estimate is like inquire, but does not ask while the last answer is fresh. Every publish calls it.
func (m *Manager) estimate() level {
	if r := m.reading.Load(); r != nil && time.Until(r.freshUntil) > 0 {
		return m.levelSince(r)
	}
	return m.inquire()
}

// levelSince returns the level of a reading, less what journals have written since.
func (m *Manager) levelSince(r *reading) level {
	return m.levelOf(r.free, r.total).less(m.written.Load() - r.written)
}

// Space asks the disk for its free bytes, and returns how many of them are its reserve. A disk of unknown size is never short.
func (m *Manager) Space() (free, reserve int64) {
	l := m.measure()
	return l.free, l.reserve
}

// SpaceForReplicas is like Space, but returns the reserve that the disk has with replicas, even before its first.
func (m *Manager) SpaceForReplicas() (free, reserve int64) {
	l := m.measure()
	if l == unlimited {
		return l.free, l.reserve
	}
	return l.free, reserveForReplicas(m.reading.Load().total)
}

// Size returns the available and total bytes of the disk, or -1.
func (m *Manager) Size() (free, total int64) { return m.size() }

// HasRoom reports whether the free space is at least the reserve. It does not wait for a slow disk.
func (m *Manager) HasRoom() bool { return m.estimate().hasRoom() }
