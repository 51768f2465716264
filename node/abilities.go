package node

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A node announces what it can read from other nodes, as words in a note of its document. One without the note runs 0.2.0 or earlier.
const (
	readsBatch2     = "batch-2"       // the second version of transferBatch
	answersPolicies = "policy-losses" // lossQuestion
)

var abilities = []string{readsBatch2, answersPolicies}

// nodesWith returns the ids of the nodes that have announced an ability.
func (n *Node) nodesWith(ability string) map[string]bool {
	all := map[string]bool{}
	for _, note := range n.registry.Notes(registry.AbilityNote) {
		all[note.Owner] = slices.Contains(strings.Fields(note.Text), ability)
	}
	return all
}
