package peers

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A node announces what it can read from other nodes, as words in a note of its document. One without the note runs 0.2.0 or earlier.
const (
	ReadsBatch2     = "batch-2"       // the second version of a batch of messages
	ReadsJournal2   = "journal-2"     // its journals can drop messages in the middle of a topic, and index large runs
	AnswersPolicies = "policy-losses" // it counts what a change of a policy would drop
	Observes        = "observers"     // the channel of a tail command takes no messages away
	BacksUp         = "backup"        // the routes of package backup
	Searches        = "search"        // search.Question
	KeepsOrigins    = "origins"       // of dead letters, in the lines of queue.FormatLetters
	TakesNews       = "tell"          // a create, delete or pause comes with the call that announces it
	TellsFates      = "fates"         // it reads a batch together with its origins, and answers with a transfer.Fate
	TriesFields     = "field-trial"   // it tries the fields of a policy on its messages
	TellsRepeats    = "repeats"       // it takes batches of the kind transfer.Deduped
	KeepsUsers      = "users"         // it takes users of the mesh, and encrypts its links if it has a key
	Claims          = "claims"        // it tells a new leader what its consumers have done with their messages
	ComparesClocks  = "clocks"        // it tells the time
	NotesReplicated = "replicated"    // it keeps registry.ReplicatedNote
	KeepsEvents     = "events"        // it takes copies of the events of other nodes
	JudgesSeveral   = "policy-sets"   // it counts losses and tries fields for several policies together
	Refounds        = "refounds"      // it gives up its copy of a replicated journal that has failed to form
	HandsOver       = "handover"      // it finds the home of a topic in the registry, and gives and takes homes

	// HasLocalJournal is announced with them while it holds, so that others know what they lack while the node is down.
	HasLocalJournal = "local-journal"
)

// Member is a node of the mesh, whether it is up or not.
type Member struct {
	registry.Node
	ID         string
	Generation uint64 // of its document
	Self       bool
	Alive      bool
	Remembered bool // there is no document, as after a restart or while it joins: Node has only the name

	ReleaseUnknown bool // it is remembered, and Older has not saved its abilities

	Met *gossip.Member // nil if gossip has not met it since this node's start

	abilities string
	suspect   bool
	hangs     bool // see silence.go
}

// Can reports whether the member has announced an ability.
func (m Member) Can(ability string) bool { return hasWord(m.abilities, ability) }

// Lacks reports whether the member is known to run a release without an ability.
func (m Member) Lacks(ability string) bool { return !m.ReleaseUnknown && !m.Can(ability) }

func hasWord(text, word string) bool {
	for w := range strings.FieldsSeq(text) {
		if w == word {
			return true
		}
	}
	return false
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

// Members returns every node that belongs in a report on the mesh: this one, those that are down, and those that only an earlier run of
// this node has met, but none that has left empty. All other lists are parts of this one.
func (p *Peers) Members() Members { return p.describe(p.registry.Members()) }

// WithLeavers returns Members and those that have left empty and are not forgotten yet: this node first, and the others by id.
func (p *Peers) WithLeavers() Members {
	all := p.Members()
	if p.mesh == nil {
		return all
	}
	listed := map[string]bool{}
	for _, m := range all {
		listed[m.ID] = true
	}
	for _, g := range p.mesh.Members() {
		if !listed[g.ID] {
			all = append(all, Member{Node: registry.Node{Name: g.Name}, ID: g.ID, Alive: g.Status.Alive(), Met: &g})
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

// Holders returns the members that have a topic. One that is down and only remembered may have any topic.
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
	ids := p.mesh.Neighbours()
	return p.describe(slices.DeleteFunc(p.registry.Members(), func(d registry.DocumentStatus) bool { return !slices.Contains(ids, d.Owner) }))
}

// NearWith returns the sorted ids of those of Near that have an ability. Unlike Near it does not look at all members.
func (p *Peers) NearWith(ability string) []string {
	if p.mesh == nil {
		return nil
	}
	ids := slices.Sorted(slices.Values(p.mesh.Neighbours()))
	return slices.DeleteFunc(ids, func(id string) bool { return !p.Can(id, ability) })
}

// Can reports whether a member has announced an ability.
func (p *Peers) Can(id, ability string) bool {
	return hasWord(p.registry.NoteOf(id, registry.AbilityNote), ability)
}

// describe adds to the registry's list what gossip knows, which is a moment ahead.
func (p *Peers) describe(docs []registry.DocumentStatus) Members {
	met := map[string]*gossip.Member{}
	if p.mesh != nil {
		list := p.mesh.Members()
		for i := range list {
			met[list[i].ID] = &list[i]
		}
	}
	all := make(Members, 0, len(docs))
	for _, d := range docs {
		m := Member{
			Node: d.Node, ID: d.Owner, Generation: d.Generation, Self: d.Owner == p.registry.ID(), Alive: d.Alive, Remembered: d.Remembered,
			abilities: p.registry.NoteOf(d.Owner, registry.AbilityNote),
		}
		if m.Remembered {
			note, saved := p.savedNotes.Load(m.ID)
			m.abilities, _ = note.(string)
			m.ReleaseUnknown = !saved
		}
		m.Met = met[m.ID]
		switch g := m.Met; {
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
