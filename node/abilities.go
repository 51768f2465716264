package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A node announces what it can read from other nodes, as words in a note of its document. One without the note runs 0.2.0 or earlier.
const (
	readsBatch2     = "batch-2"       // the second version of transferBatch
	answersPolicies = "policy-losses" // lossQuestion
	observes        = "observers"     // the channel of a tail command takes no messages away
	backsUp         = "backup"        // the routes of package backup
	searches        = "search"        // search.Question
	keepsOrigins    = "origins"       // of dead letters, in the lines of queue.FormatLetters
)

// hasLocalJournal is announced with them while it holds, so that a backup knows whether it can do without a node that is down.
const hasLocalJournal = "local-journal"

var abilities = append([]string{readsBatch2, answersPolicies, observes, backsUp, searches, keepsOrigins}, policy.Abilities()...)

// announce brings this node's note up to date. Calls must not overlap.
func (n *Node) announce() {
	note := strings.Join(abilities, " ")
	if n.o.Queues.Journals.HasLocal() {
		note += " " + hasLocalJournal
	}
	if note != n.announced {
		n.announced = note
		n.registry.SetNote(registry.AbilityNote, []byte(note))
	}
}

// nodesWith returns the ids of the nodes that have announced an ability.
func (n *Node) nodesWith(ability string) map[string]bool {
	all := map[string]bool{}
	for _, note := range n.registry.Notes(registry.AbilityNote) {
		all[note.Owner] = slices.Contains(strings.Fields(note.Text), ability)
	}
	return all
}

// DropsFor reports whether another node would drop messages for a channel that only looks at them here.
func (n *Node) DropsFor(node, channel string) bool {
	return names.Tail(channel) && !n.nodesWith(observes)[node]
}

// lacking returns the names of the nodes that have not announced an ability, those that are down included.
func (n *Node) lacking(ability string) (all []string) {
	able := n.nodesWith(ability)
	for _, doc := range n.registry.Documents() {
		if !able[doc.Owner] {
			all = append(all, doc.Node.Name)
		}
	}
	slices.Sort(all)
	return all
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
