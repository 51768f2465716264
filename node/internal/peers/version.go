package peers

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Protocol returns the highest protocol version that all members speak, including those that are down. It is the only
// check for enabling a feature that some node might ignore or misread.
func (p *Peers) Protocol() int {
	if p.mesh == nil {
		return gossip.Protocol
	}
	return p.mesh.LowestProtocol()
}

// durableDefaultProtocol is the first version whose nodes make a topic durable without a policy.
const durableDefaultProtocol = 18

// LacksDurableDefault reports whether a member keeps a topic in memory unless a policy says otherwise,
// as a node of release 1.2 does.
func (p *Peers) LacksDurableDefault(id string) bool {
	g := p.inGossip(id)
	return g != nil && g.Protocol != 0 && g.Protocol < durableDefaultProtocol
}

// AllKeepLongDelays reports whether every member keeps a delay beyond --max-req-timeout on a topic without a policy.
func (p *Peers) AllKeepLongDelays() bool { return p.Protocol() >= durableDefaultProtocol }

// AllKnowCreationTimes reports whether every member dates its channels, and keeps messages for late ones in its replicas.
func (p *Peers) AllKnowCreationTimes() bool { return p.Protocol() >= durableDefaultProtocol }

// AllHoldJobs reports whether every member takes reports about the jobs of polling workers, and interruptions.
func (p *Peers) AllHoldJobs() bool { return p.Protocol() >= durableDefaultProtocol }

// AllKnowReserved reports whether every member gives the reserved topics their ids.
func (p *Peers) AllKnowReserved() bool { return p.Protocol() >= durableDefaultProtocol }

// CheckReserved returns a queue.ErrNeedsUpgrade for a topic with a reserved name while some member would take it for an
// ordinary one, and so would store a unique call twice, or keep outdated results. An older sidecar only prevents
// the first use: it can never lead the home, and must not stop the tasks of all other hosts by joining.
func (p *Peers) CheckReserved(topic string) error {
	if !policy.IsReserved(topic) || p.AllKnowReserved() {
		return nil
	}
	older := p.Members().Where(func(m Member) bool { return p.LacksDurableDefault(m.ID) })
	if len(older) > 0 && p.registry.Home(topic) != "" {
		if older = older.Where(func(m Member) bool { return !m.NoReplicas }); len(older) == 0 {
			return nil
		}
	}
	const maxNamed = 5
	which := cmp.Or(strings.Join(older.Names()[:min(len(older), maxNamed)], ", "), "the others")
	return fmt.Errorf("the topic %s %w, also on those that are down: upgrade %s", topic, queue.ErrNeedsUpgrade, which)
}

// AllDropJobs reports whether every member removes the jobs that another has found by a field.
func (p *Peers) AllDropJobs() bool { return p.Protocol() >= durableDefaultProtocol }

// SafetyOn returns the safety that a topic with this node's limits l has on a member. To ask more of a
// member would make it decline the topic's messages.
func (p *Peers) SafetyOn(id string, l policy.Limits) policy.Safety {
	if p.LacksDurableDefault(id) {
		l = l.WithoutDefault()
	}
	return l.Safety()
}

// SafetyOnAll is like SafetyOn for the oldest member. Nodes compare their policies by it.
func (p *Peers) SafetyOnAll(l policy.Limits) policy.Safety {
	if p.Protocol() < durableDefaultProtocol {
		l = l.WithoutDefault()
	}
	return l.Safety()
}

// localJournal is the AbilityNote of a node that has an unreplicated journal. Other nodes look for it with its space.
// The last note of a member that is down may have other words before it.
const localJournal = " local-journal"

// Announce gossips whether this node has an unreplicated journal, so that others know what they lack while it is down.
func (p *Peers) Announce(hasLocalJournal bool) {
	note := ""
	if hasLocalJournal {
		note = localJournal
	}
	if note != p.registry.NoteOf(p.registry.ID(), registry.AbilityNote) {
		p.registry.SetNote(registry.AbilityNote, []byte(note))
	}
}

// HasLocalJournal reports whether a member has announced a journal that is not replicated.
func (p *Peers) HasLocalJournal(id string) bool {
	return strings.Contains(p.registry.NoteOf(id, registry.AbilityNote), localJournal)
}
