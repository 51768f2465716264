package model

import (
	"slices"
	"time"
)

// The sharper a check is, the more it needs of the mesh. Each of these includes the one before:
//
//	faultFreeFor(d)  no fault lasts, and no node has come or gone for the time d
//	isStable         that holds for Settle, and all members are up
//	hasRecovered     it holds for Recovery, or the mesh has said that its journals are whole
//	Settled          all policies, pauses, creates and deletes have had the time to spread

// Vouch says that all nodes are ready and report no journal with a warning. Then any one of them may be lost.
func (m *Model) Vouch() { m.reportedRedundant = true }

// Well says that all nodes are ready, and that each journal is whole and led by its owner. What is promised after Recovery holds from now on.
func (m *Model) Well() { m.reportedHealthy = m.isStable() }

// hasRecovered reports whether all nodes are up, and their journals have had their time.
func (m *Model) hasRecovered() bool {
	return m.isStable() && (m.reportedHealthy || m.faultFreeFor(Recovery))
}

// Settled reports whether the mesh has recovered, and all changes have had the time to spread.
func (m *Model) Settled() bool {
	return m.hasRecovered() && !slices.ContainsFunc(m.changes, func(c *change) bool { return m.within(Settle, c.at) })
}

// noteDisruption records that a node comes or goes, or that a fault begins or ends.
func (m *Model) noteDisruption() {
	m.noteDiskDisruption()
	m.lastOutage = m.now()
}

// noteDiskDisruption is noteDisruption for the fault of a disk, which keeps no node from hearing the others.
func (m *Model) noteDiskDisruption() {
	m.advance()
	for _, t := range m.topics {
		for _, msg := range t.messages {
			msg.synced = msg.synced || m.hadTimeToSync(msg)
		}
		m.noteRaisedSafety(t)
		m.disturb(t)
	}
	m.lastDisruption, m.missedAtStart, m.smallDisksSince = m.now(), nil, 0
	m.reportedRedundant, m.mustFailOver, m.reportedHealthy = false, false, false
	m.disruptions = append(m.disruptions, m.now())
}

// wasDisruptedSoonAfter reports whether a disruption has come within Settle after a time.
func (m *Model) wasDisruptedSoonAfter(at time.Duration) bool {
	return slices.ContainsFunc(m.disruptions, func(d time.Duration) bool { return at <= d && d < at+Settle })
}

// within reports whether something has happened, at a time other than 0, less than d ago.
func (m *Model) within(d, at time.Duration) bool { return at > 0 && m.now()-at < d }

// faultFreeFor reports whether there is no fault, and no node has come or gone for that long.
func (m *Model) faultFreeFor(d time.Duration) bool {
	return len(m.faults) == 0 && (m.lastDisruption == 0 || m.now()-m.lastDisruption >= d)
}

// isStable reports whether all nodes are up and have settled.
func (m *Model) isStable() bool {
	for _, up := range m.up {
		if !up {
			return false
		}
	}
	return m.faultFreeFor(Settle)
}

// Connected is like isStable, but allows faults of disks.
func (m *Model) Connected() bool {
	for name := range m.faults {
		if !isDiskFault(name) {
			return false
		}
	}
	someDown := slices.ContainsFunc(m.Members(), func(node int) bool { return !m.up[node] })
	return !someDown && !m.within(Settle, m.lastOutage)
}
