package node

import (
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

var abilities = append([]string{
	peers.ReadsBatch2, peers.AnswersPolicies, peers.Observes, peers.BacksUp, peers.Searches, peers.KeepsOrigins, peers.TakesNews, peers.TellsFates,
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

// lacking returns the names of the nodes whose release lacks an ability, those that are down included.
func (n *Node) lacking(ability string) []string {
	return n.peers.Members().Where(func(m peers.Member) bool { return m.Lacks(ability) }).Names()
}

// checkAbilities returns an error if a node would ignore a part of what a change sets.
func (n *Node) checkAbilities(c policy.Change) error {
	for _, ability := range policy.Needs(c.Pattern, c.Set) {
		if old := n.lacking(ability); len(old) > 0 {
			if ability == policy.ChannelPatterns {
				ability = "a policy for channels"
			}
			return fmt.Errorf("%w: an earlier release runs on %s and would ignore %s: upgrade all nodes first, and forget those that are gone for good",
				policy.ErrInvalid, strings.Join(old, ", "), ability)
		}
	}
	return nil
}
