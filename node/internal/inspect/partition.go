package inspect

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// A journal whose majority is beyond a partition goes on taking messages, also of topics that its replicas on this side
// have never seen. So while members are missing, an answer about a replicated topic is complete only if a leader has
// answered for every journal that could have taken it.

// otherJournalsProtocol is the first version whose leaders answer for the journals that lack a topic.
const otherJournalsProtocol = 18

// otherJournals describes a node's replicas of the journals that could take some topics, but hold none of them as far
// as it knows. It travels in answers, also by gob, so its names stay.
type otherJournals struct {
	Copies []peers.Copy `json:"copies"`

	// Led lists those that the node has led throughout its answer, so that they really hold none.
	Led []string `json:"led"`
}

// listOtherJournals follows the work for an answer that began at a moment, and lists the replicas named.
func (in *Inspector) listOtherJournals(topics []string, named []peers.Copy, began time.Time) (o otherJournals) {
	seen, asked := map[string]bool{}, map[int]bool{}
	for _, c := range named {
		seen[c.Journal] = true
	}
	for _, topic := range topics {
		replicas := in.o.PolicyOf(topic).Replicas
		if replicas <= 1 || asked[replicas] { // the same journals fit all topics with that number
			continue
		}
		asked[replicas] = true
		for _, c := range in.o.CopiesFitFor(topic) {
			if seen[c.Journal] {
				continue
			}
			seen[c.Journal], o.Copies = true, append(o.Copies, c)
			if in.o.HasLedSince(c.Journal, began) {
				o.Led = append(o.Led, c.Journal)
			}
		}
	}
	return o
}

// withOtherJournals adds a node's other journals to those that it has answered for, and to its replicas, if some members are
// missing.
func (in *Inspector) withOtherJournals(journals []string, copies []peers.Copy, o otherJournals, lacksMembers bool) ([]string, []peers.Copy) {
	if !lacksMembers || in.o.Peers.Protocol() < otherJournalsProtocol {
		return journals, copies
	}
	return slices.Concat(journals, o.Led), slices.Concat(copies, o.Copies)
}
