package model

import (
	"fmt"
	"slices"
	"strings"
)

// Blow is a way in which a node ends. A message survives the blows up to the one that its durability names.
type Blow int

const (
	Stop     Blow = iota // durability=memory
	Kill                 // durability=disk
	PowerCut             // durability=fsync
	Wipe                 // the disk is lost: replicas=3
)

// Stopping says that a node begins to end. Down follows when it has ended.
func (m *Model) Stopping(node int) {
	redundant := m.reportedRedundant
	m.setNodeFault(node, "stop", true)
	m.reportedRedundant = redundant
}

// Down says that a node has ended, and with it any fault of its disk.
func (m *Model) Down(node int, blow Blow) {
	redundant := m.reportedRedundant
	m.setNodeFault(node, "stop", false)
	m.Disk(node, false, false)
	m.noteDisruption()
	m.up[node], m.mustFailOver = false, redundant
	for _, msg := range m.messages {
		msg.reloaded = msg.reloaded || msg.mayBeOn(node)
	}
	m.noteForgottenSubscriptions()
	if blow == Stop {
		return
	}
	m.capacity.hasCrashed = true
	if blow == Wipe {
		m.loseTicks(node)
	}
	m.doubtFinishes(node)
	for _, c := range m.changes {
		if blow == Wipe || (m.now()-c.knownTo[node] < Settle && !c.saved) {
			delete(c.knownTo, node)
		}
	}
	for _, t := range m.topics {
		m.noteUnsavedTopic(t, node)
		t.forgetNewNames(node, m.savedUntil(node))
		t.homeMayBeLost = t.homeMayBeLost || blow == Wipe
		for _, msg := range t.messages {
			if msg.mayBeOn(node) {
				m.applyCrash(msg, node, blow)
			}
		}
	}
}

// Up says that a node has started, again or for the first time.
func (m *Model) Up(node int) {
	m.advance()
	if _, member := m.up[node]; !member && m.isStable() {
		m.offerChannels()
	}
	if _, member := m.up[node]; !member {
		m.finalizeKnownChanges()
	}
	var missed []*change
	if m.faultFreeFor(Settle) && slices.ContainsFunc(m.Members(), m.passesChangesOn) {
		missed = slices.DeleteFunc(slices.Clone(m.changes), func(c *change) bool { return !m.isKnownEverywhere(c) })
	}
	m.noteDisruption()
	m.lastStarted, m.missedAtStart = node, missed
	m.up[node], m.nodeFaultEnded[node] = true, m.now()
	for _, t := range m.topics {
		m.noteRevivalAtStart(t)
	}
	for _, msg := range m.messages {
		msg.delaySync(node, forever, m.now())
	}
}

// Drained says that a node has left empty, and will return with its data directory.
func (m *Model) Drained(node int) {
	m.Down(node, Stop)
	m.fewestMembers = min(m.fewestMembers, len(m.up)-1)
}

// Gone says that a node is no member any more: it was drained, or forgotten. That excuses nothing.
func (m *Model) Gone(node int) {
	m.noteDisruption()
	delete(m.up, node)
	m.fewestMembers = min(m.fewestMembers, len(m.up))
}

// BadLinks is the name of the Fault in which the network is slow or loses packets.
const BadLinks = "links"

// Fault says that a fault of the network or of a disk begins or ends. That excuses nothing either.
func (m *Model) Fault(name string, begins bool) {
	if m.faults[name] == begins {
		return
	}
	if isDiskFault(name) {
		m.noteDiskDisruption()
	} else {
		m.noteDisruption()
	}
	if name == Split && begins {
		for _, t := range m.topics {
			m.noteUnannouncedTopic(t)
		}
	}
	if m.faults[name] = true; !begins {
		delete(m.faults, name)
	}
}

// Disk says that a fault of a node's disk begins or ends. One that is short of space may remove retained messages early.
func (m *Model) Disk(node int, faulty, short bool) {
	if m.setNodeFault(node, "disk", faulty); faulty {
		m.doubtFinishes(node)
		m.badDisk[node] = diskFault{m.savedUntil(node), forever}
	} else if f := m.badDisk[node]; f.ended == forever {
		m.badDisk[node] = diskFault{f.savedUntil, m.now()}
	}
	if !short {
		delete(m.shortOfSpace, node)
		return
	}
	m.shortOfSpace[node] = true
	for _, msg := range m.messages {
		msg.retained = 0
	}
}

func nodeFaultName(what string, node int) string { return fmt.Sprint(what, " of node ", node) }

func isDiskFault(name string) bool { return strings.HasPrefix(name, "disk of node ") }

// setNodeFault records a fault during which a node may forward publishes to other nodes.
func (m *Model) setNodeFault(node int, what string, begins bool) {
	name := nodeFaultName(what, node)
	if m.faults[name] == begins {
		return
	}
	if m.Fault(name, begins); begins {
		m.nodeFaults[node]++
	} else {
		m.nodeFaults[node], m.nodeFaultEnded[node] = m.nodeFaults[node]-1, m.now()
	}
}

// mayBeImpaired reports whether a node may be unable to store messages itself.
func (m *Model) mayBeImpaired(node int) bool {
	return !m.up[node] || m.nodeFaults[node] > 0 || (m.nodeFaultEnded[node] > 0 && m.now()-m.nodeFaultEnded[node] < Settle)
}
