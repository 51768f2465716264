package peers

import (
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/registry"
)

// HasReplicas reports whether a member announces a replica of a journal. Its JournalNote has one leading word, and then
// a word for each replica.
func (p *Peers) HasReplicas(m Member) bool {
	return strings.Contains(p.registry.NoteOf(m.ID, registry.JournalNote), " ")
}

// Permanent returns the members that are not sidecars.
func (all Members) Permanent() Members { return all.Where(func(m Member) bool { return !m.Sidecar }) }

// CheckReplicas returns an error if the members are too few for a number of replicas, even when all are up.
func (all Members) CheckReplicas(wanted int) error {
	switch permanent := len(all.Permanent()); {
	case permanent >= wanted:
		return nil
	case permanent < len(all):
		return fmt.Errorf("replicas=%d needs %[1]d nodes without --sidecar, and this mesh has %d", wanted, permanent)
	}
	return fmt.Errorf("replicas=%d needs %[1]d nodes, and this mesh has %d", wanted, len(all))
}
