package backup

import (
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Sidecars come and go, so a backup does not wait for one that is down. It reads those that are up like any other node,
// and names each one whose durable messages it may lack.

func (s *survey) without(exclude func(surveyed) bool) *survey {
	rest := *s
	rest.nodes = slices.DeleteFunc(slices.Clone(s.nodes), exclude)
	return &rest
}

func isSidecar(node surveyed) bool { return node.Sidecar }

// isSidecarWithoutStreams reports whether a node is a sidecar with nothing to back up, which may thus come and go.
func isSidecarWithoutStreams(node surveyed) bool { return node.Sidecar && len(node.Streams) == 0 }

// silentSidecars returns an obstacle for each live sidecar that has a journal and does not answer. Waiting is worthwhile,
// because it will soon answer or be declared dead.
func (s *survey) silentSidecars() (obstacles []string) {
	for _, m := range s.skippedSidecars {
		if m.Alive && m.Local {
			obstacles = append(obstacles, fmt.Sprintf("the sidecar %s is up and has durable messages, but does not answer", m.Name))
		}
	}
	return obstacles
}

// missedSidecars names the sidecars whose durable messages the backup may lack: those that have not answered and may
// have a journal, and those with messages that have yet to move from memory into one.
func (s *survey) missedSidecars() (names []string) {
	rules := s.policies()
	// A sidecar that was cut off may have begun a journal without anybody hearing of it.
	anyMayHaveJournal := slices.ContainsFunc(s.topics(), func(t Topic) bool { return staysOnItsNode(rules.For(t.Name)) })
	for _, m := range s.skippedSidecars {
		if m.mayHaveLocalJournal() || anyMayHaveJournal {
			names = append(names, m.Name)
		}
	}
	awaitsJournal := func(t Topic) bool { return t.InMemory > 0 && rules.SharedSafety(t.Name) > 0 }
	for _, node := range s.nodes {
		hasUnreadable := len(node.Uncounted.Queues().OfTopics(isDurableUnder(rules))) > 0
		if node.Sidecar && (hasUnreadable || slices.ContainsFunc(node.Topics, awaitsJournal)) {
			names = append(names, node.Name)
		}
	}
	return names
}

// staysOnItsNode reports whether a topic's messages are durable on the node where they were published, and only there.
func staysOnItsNode(l policy.Limits) bool { return l.Durable() && l.Replicas <= 1 && !l.Homed() }

// missSidecars adds names to MissedSidecars, which stays sorted and free of duplicates.
func (c *Catalog) missSidecars(names ...string) {
	c.MissedSidecars = slices.Compact(slices.Sorted(slices.Values(append(c.MissedSidecars, names...))))
}
