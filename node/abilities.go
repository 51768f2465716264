package node

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A node announces what it can read from other nodes, as words in a note of its document. One without the note runs 0.2.0 or earlier.
const (
	readsBatch2     = "batch-2"       // the second version of transferBatch
	answersPolicies = "policy-losses" // lossQuestion
	observes        = "observers"     // the channel of a tail command takes no messages away
)

var abilities = []string{readsBatch2, answersPolicies, observes}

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

// earlierReleases returns the names of the nodes that announce no abilities.
func (n *Node) earlierReleases() (all []string) {
	able := n.nodesWith(readsBatch2)
	for _, doc := range n.registry.Documents() {
		if !able[doc.Owner] {
			all = append(all, doc.Node.Name)
		}
	}
	slices.Sort(all)
	return all
}
