package peers

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Member is a node of the mesh, whether it is up or not.
type Member struct {
	registry.Node
	ID string

	// Generation rises with each start of the member. It comes from its registry document.
	Generation uint64

	Self  bool
	Alive bool

	// Left is set if the member is away after an orderly stop.
	Left bool

	// Remembered is set if this node has no registry document of the member, as after a restart or
	// while the member joins. Node then has only Name and Sidecar.
	Remembered bool

	// NoReplicas is set for a sidecar that has handed over any replicas that it had.
	NoReplicas bool

	// Gossip is the member as gossip sees it, or nil if gossip has not met it since this node's start.
	Gossip *gossip.Member

	// suspect is set while gossip suspects that the member has failed. It still counts as alive.
	suspect bool

	// hangs is set if the member has left a question unanswered, and has been silent since (Peers.hangs).
	hangs bool
}

// Effects returns what the member's absence means. It is empty while the member is up.
func (m Member) Effects() standing.Effects {
	s := standing.Lost
	if g := m.Gossip; g != nil {
		s = standing.Of(g.Status.String(), g.Empty)
	} else if m.Alive { // as a node without gossip is
		s = standing.Up
	}
	return s.Effects(m.Sidecar)
}

// HTTPAddress returns the address of the member's nsqd API, or nothing if it has none.
func (m Member) HTTPAddress() string {
	if m.HTTPPort <= 0 {
		return ""
	}
	return net.JoinHostPort(m.BroadcastAddress, strconv.Itoa(m.HTTPPort))
}

// Members is a list of members.
type Members []Member

// Where returns the members for which keep is true, as a new list.
func (all Members) Where(keep func(Member) bool) (some Members) {
	for _, m := range all {
		if keep(m) {
			some = append(some, m)
		}
	}
	return some
}

// Find returns the member with an id.
func (all Members) Find(id string) (Member, bool) {
	for _, m := range all {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// Names returns the sorted names.
func (all Members) Names() (names []string) {
	for _, m := range all {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return names
}

// Members returns all nodes of the mesh, up or down, including this one and those it knows only from before its
// restart. It leaves out nodes that stopped cleanly and hold nothing.
func (p *Peers) Members() Members { return p.describe(p.registry.Members()) }

// WithLeavers returns Members plus the nodes that stopped holding nothing and are not forgotten yet. This node comes
// first, and the others follow by id.
func (p *Peers) WithLeavers() Members {
	all := p.Members()
	if p.mesh == nil {
		return all
	}
	listed := make(map[string]bool, len(all))
	for _, m := range all {
		listed[m.ID] = true
	}
	for _, g := range p.mesh.Members() {
		if !listed[g.ID] {
			all = append(all, Member{Node: registry.Node{Name: g.Name, Sidecar: g.Sidecar}, ID: g.ID, Alive: g.Status.Alive(), Gossip: new(g)})
		}
	}
	order := func(m Member) string {
		if m.Self {
			return ""
		}
		return m.ID
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(order(a), order(b)) })
	return all
}

// Holders returns the members, up or down, that may have a topic. That includes dead ones whose topics are unknown.
func (p *Peers) Holders(topic string) Members { return p.describe(p.registry.Holders(topic)) }

// Others returns the other members that are up.
func (p *Peers) Others() Members {
	return p.Members().Where(func(m Member) bool { return m.Alive && !m.Self })
}

// Near returns those of Others that this node keeps a link to: all in a small mesh, and a fixed number in a large one.
func (p *Peers) Near() Members {
	if p.mesh == nil {
		return nil
	}
	return p.describe(p.registry.MembersAmong(p.mesh.Neighbours()))
}

// NearIDs returns the sorted ids of the members to which this node keeps a connection. It is cheaper than Near.
func (p *Peers) NearIDs() []string {
	if p.mesh == nil {
		return nil
	}
	return slices.Sorted(slices.Values(p.mesh.Neighbours()))
}

// describe converts the registry's list to Members. It takes their liveness from gossip, which learns of a change
// first.
func (p *Peers) describe(docs []registry.DocumentStatus) Members {
	all := make(Members, 0, len(docs))
	for _, d := range docs {
		m := Member{
			Node: d.Node, ID: d.Owner, Generation: d.Generation, Self: d.Owner == p.registry.ID(),
			Alive: d.Alive, Left: d.Left, Remembered: d.Remembered,
		}
		m.NoReplicas = m.Sidecar && !p.HasReplicas(m)
		m.Gossip = p.inGossip(m.ID)
		switch g := m.Gossip; {
		case m.Self:
		case p.mesh == nil:
			m.Alive = false
		case g != nil:
			m.Alive, m.suspect = g.Status.Alive(), g.Status == gossip.Suspect
			m.hangs = p.hangs(g)
		}
		all = append(all, m)
	}
	return all
}

// inGossip returns a member as gossip sees it, or nil.
func (p *Peers) inGossip(id string) *gossip.Member {
	if p.mesh != nil {
		if m, found := p.mesh.Member(id); found {
			return &m
		}
	}
	return nil
}
