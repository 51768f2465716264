package node

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// lateLetterBatch is how many letters of a late delete, or their origins, travel together.
const lateLetterBatch = 256

// spreadLateLetters does for the letters that a late delete has stored here what republish does for others: it shares
// their origins, and a sidecar hands them over. What no node takes stays here.
func (n *Node) spreadLateLetters(letters []queue.Letter) {
	for some := range slices.Chunk(letters, lateLetterBatch) {
		n.sender.Origins.Share(policy.DefaultDeadLetters, some)
	}
	t := n.broker.FindTopic(policy.DefaultDeadLetters)
	if t == nil || !n.o.Sidecar {
		return
	}
	n.handingOverLetters.Lock()
	defer n.handingOverLetters.Unlock()
	for _, l := range durable.Of(t).Logs() {
		for more := true; more && !l.Stage().Hidden() && !n.broker.Stopping(); {
			batch, remove, _ := l.Oldest(lateLetterBatch)
			more = len(batch) > 0 && n.handOverStored(batch) && remove() == nil
		}
	}
}

// handOverStored copies stored letters to a permanent node, and reports whether it could.
func (n *Node) handOverStored(batch []message.Message) bool {
	a := queue.Again{Topic: policy.DefaultDeadLetters, Messages: slices.Clone(batch), Letters: []queue.Letter{}}
	for _, m := range batch {
		if l, known := n.broker.LetterAt(m.ID, m.Timestamp); known {
			a.Letters = append(a.Letters, l)
		}
	}
	return n.sender.HandOverLetters(a)
}
