package node

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

var abilities = append([]string{
	peers.ReadsJournal2, peers.NotesReplicated, peers.KeepsEvents, peers.KeepsUsers,
	peers.ReadsBatch2, peers.AnswersPolicies, peers.Observes, peers.BacksUp, peers.Searches, peers.KeepsOrigins, peers.TakesNews, peers.TellsFates,
	peers.Claims, peers.HandsOver, peers.ComparesClocks, peers.TellsRepeats, peers.TriesFields, peers.JudgesSeveral, peers.Refounds,
}, policy.Abilities()...)

// announce brings this node's note up to date. Calls must not overlap.
func (n *Node) announce() {
	note := strings.Join(abilities, " ")
	if n.o.Queues.Journals.HasLocal() {
		note += " " + peers.HasLocalJournal
	}
	if note != n.announced {
		n.announced = note
		n.registry.SetNote(registry.AbilityNote, []byte(note))
	}
}

// DropsFor reports whether another node would drop messages for a channel that only looks at them here.
func (n *Node) DropsFor(node, channel string) bool {
	return names.Tail(channel) && !n.peers.Can(node, peers.Observes)
}
