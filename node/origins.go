package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A dead letter can be sent back only by a node that knows its origin, and the message has no room for that. So the origin travels beside
// it, in the lines of queue.FormatLetters:
//
//   - before a replicated letter is stored, to all other nodes, one of which may take its journal over;
//   - before a drain moves a letter, to the node that gets it;
//   - to a node that has missed both, when it asks, before it lists or sends back letters.

const (
	tellOriginsPurpose = "origins"
	askOriginsPurpose  = "origins-of"
	originsTimeout     = 2 * time.Second
	maxAskedOrigins    = 10_000 // in one question
	maxOriginsBytes    = maxAskedOrigins << 9
)

// RunOrigins records the origins that other nodes send, and answers their questions, until ctx is done.
func (n *Node) RunOrigins(ctx context.Context) error {
	if n.o.Streams == nil {
		return nil
	}
	defer n.origins.close()
	var receiving sync.WaitGroup
	defer receiving.Wait()
	receiving.Go(func() {
		n.receiveBatches(ctx, n.o.Streams.StreamListener(tellOriginsPurpose), func(lines []byte) error {
			n.broker.LearnLetters(queue.ParseLetters(lines))
			return nil
		})
	})
	return answerJSON(ctx, n, askOriginsPurpose, maxOriginsBytes, func(_ context.Context, ids []message.ID) string {
		return string(queue.FormatLetters(n.knownLetters(ids)))
	})
}

func (n *Node) knownLetters(ids []message.ID) (all []queue.Letter) {
	for _, id := range ids {
		if l, known := n.broker.Letter(id); known {
			all = append(all, l)
		}
	}
	return all
}

// withOriginKeepers calls do at the same time for all other nodes that are up and keep origins.
func (n *Node) withOriginKeepers(ctx context.Context, do func(ctx context.Context, owner string)) {
	if n.o.Streams == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, originsTimeout)
	defer cancel()
	able := n.nodesWith(peers.KeepsOrigins)
	var calls sync.WaitGroup
	for _, doc := range n.registry.Documents() {
		if doc.Alive && able[doc.Owner] && doc.Owner != n.registry.ID() {
			calls.Go(func() { do(ctx, doc.Owner) })
		}
	}
	calls.Wait()
}

// shareOrigins sends the other nodes the origins of dead letters that are about to be stored in a topic, if that is replicated.
func (n *Node) shareOrigins(topic string, letters []queue.Letter) {
	if len(letters) == 0 || n.Policies().For(topic).Replicas <= 1 {
		return
	}
	lines := queue.FormatLetters(letters)
	n.withOriginKeepers(context.Background(), func(ctx context.Context, owner string) {
		_ = n.origins.send(ctx, owner, lines) // it asks when it needs them
	})
}

// sendOrigins sends a node the origins of the dead letters among some messages.
func (n *Node) sendOrigins(ctx context.Context, owner string, batch []message.Message) error {
	letters := n.knownLetters(message.IDs(batch))
	if len(letters) == 0 || !n.nodesWith(peers.KeepsOrigins)[owner] {
		return nil
	}
	return n.origins.send(ctx, owner, queue.FormatLetters(letters))
}

// learnOrigins asks the other nodes where those messages come from whose origin this node does not know. It reports whether it has learnt any.
func (n *Node) learnOrigins(ctx context.Context, ids []message.ID) bool {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id message.ID) bool { _, known := n.broker.Letter(id); return known })
	for some := range slices.Chunk(ids, maxAskedOrigins) {
		n.withOriginKeepers(ctx, func(ctx context.Context, owner string) {
			var lines string
			if n.askJSON(ctx, owner, askOriginsPurpose, some, &lines, maxOriginsBytes) == nil {
				n.broker.LearnLetters(queue.ParseLetters([]byte(lines)))
			}
		})
	}
	return len(n.knownLetters(ids)) > 0
}

// maxLearntOrigins limits the origins that are asked for at once. Other nodes keep no more.
const maxLearntOrigins = 250_000

// Withdraw is like queue.Broker.Withdraw. Before it sends dead letters back, it asks for the origins that this node does not know.
func (n *Node) Withdraw(ctx context.Context, t *queue.Topic, c *queue.Channel, w queue.Withdrawal) (int, error) {
	if w.Back && len(w.IDs) > 0 {
		n.learnOrigins(ctx, w.IDs)
	} else if w.Back && n.o.LiveNodes() > 0 {
		n.learnOrigins(ctx, n.broker.WithoutOrigin(t, c, maxLearntOrigins))
	}
	return n.broker.Withdraw(t, c, w)
}

// DescribeLetter returns an origin as the API shows it, or nil if it is not known.
func DescribeLetter(l queue.Letter, known bool) *api.Letter {
	if !known {
		return nil
	}
	shown := &api.Letter{Topic: l.Topic, Channel: l.Channel, Attempts: int(l.Attempts), Published: l.Published, Died: l.Died}
	switch l.After {
	case queue.Requeued:
		shown.Reason = "requeued"
	case queue.TimedOut:
		shown.Reason = "timed out"
	}
	if l.Original != 0 {
		shown.OriginalID = l.Original.String()
	}
	return shown
}
