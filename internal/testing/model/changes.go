package model

import (
	"slices"
	"time"
)

// Outcome is what a caller learns about a call.
type Outcome int

const (
	Unknown Outcome = iota // no answer, or an error after which the call may have had its effect
	OK
	Refused // it had no effect
)

// change is a call to one node that holds for all: a policy, a pause or a delete.
type change struct {
	// began is when its call began. at is when that ended, or the same as began until then.
	began, at time.Duration

	// knownTo holds since when each node surely has it.
	knownTo map[int]time.Duration

	// answered is set once the call has ended, and refused if it surely had no effect.
	answered, refused bool

	// mayHaveNoEffect is set if even an OK does not prove an effect on all nodes.
	mayHaveNoEffect bool

	// mayBeOverruled is set if its node may not have known an earlier change of the same setting, which may
	// then count as the later one.
	mayBeOverruled bool

	// confirmedByAll is set if all nodes had it when its call returned.
	confirmedByAll bool

	// heardByAll is set for a delete that got OK, and began while all nodes were up and connected. A bad
	// disk may have kept one from saving it, so this counts only until the next outage.
	heardByAll bool

	// saved is set if the mesh's only node had it on disk then.
	saved bool

	// final is set once it is on all nodes or will never be on any, whatever its answer was.
	final bool
}

func (c *change) isKnownTo(node int) bool {
	_, knows := c.knownTo[node]
	return knows
}

// begin returns a change that may be in force anywhere from now on, and the function to call with its outcome.
func (m *Model) begin(node int) (*change, func(Outcome)) {
	m.advance()
	c := &change{began: m.now(), at: m.now(), knownTo: map[int]time.Duration{}}
	m.changes = append(m.changes, c)
	m.reportedRedundant, m.mustFailOver, m.reportedHealthy = false, false, false
	return c, func(o Outcome) {
		c.at, c.refused, c.answered = m.now(), o == Refused, true
		c.saved = o == OK && len(m.up) == 1 && m.nodeFaults[node] == 0
		if o == OK {
			c.knownTo[node] = m.now()
		}
	}
}

// spread passes a change from a node that has it to all others that are up.
func (m *Model) spread(c *change) {
	if !m.faultFreeFor(Settle) || m.now()-c.at < Settle {
		return
	}
	c.final = c.final || (c.answered && m.hasRecovered())
	source := false
	for node := range c.knownTo {
		source = source || m.passesChangesOn(node)
	}
	for node, up := range m.up {
		if source && up && !c.isKnownTo(node) {
			c.knownTo[node] = m.now() - Settle // it has had the time to reach the disk, too
		}
	}
}

// passesChangesOn reports whether the nodes that have missed a change can get it because a node has it.
// Only voters pass on the changes of a catalog group.
func (m *Model) passesChangesOn(node int) bool {
	if !m.up[node] || node > m.nonVoters {
		return m.up[node]
	}
	voters := slices.DeleteFunc(m.Members(), func(other int) bool { return other <= m.nonVoters || !m.up[other] })
	return len(voters) >= 2
}

// isKnownEverywhere reports whether all nodes that are up surely have a change.
func (m *Model) isKnownEverywhere(c *change) bool {
	for node, up := range m.up {
		if up && !c.isKnownTo(node) && !m.catchesUpOn(node, c) {
			return false
		}
	}
	return len(c.knownTo) > 0
}

// catchesUpOn reports whether a node has just started, and must not touch a message before it has a change.
func (m *Model) catchesUpOn(node int, c *change) bool {
	return m.hasReports && node == m.lastStarted && slices.Contains(m.missedAtStart, c)
}

// setting is the history of a value that changes spread through the mesh. It begins with the zero value.
type setting[T any] []version[T]

type version[T any] struct {
	*change
	value T
}

// add adds a change that is made on a node.
func (s *setting[T]) add(m *Model, node int, c *change, value T) {
	c.mayBeOverruled = slices.ContainsFunc(*s, func(v version[T]) bool {
		undisturbed := v.answered && m.isStable() && m.lastDisruption < v.at
		return !v.refused && !v.isKnownTo(node) && !undisturbed
	})
	*s = append(*s, version[T]{c, value})
}

// possible returns the values that a node may have now, the newest first.
func (s setting[T]) possible(m *Model) (values []T) {
	for _, v := range slices.Backward(s) {
		if v.refused {
			continue
		}
		if values = append(values, v.value); m.isKnownEverywhere(v.change) && !v.mayBeOverruled {
			return values
		}
	}
	var zero T
	return append(values, zero)
}

// age returns how long ago the setting last changed.
func (s setting[T]) age(m *Model) time.Duration {
	if len(s) == 0 {
		return forever
	}
	return m.now() - s[len(s)-1].at
}

const forever = time.Duration(1 << 62)
