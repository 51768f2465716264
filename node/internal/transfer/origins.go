package transfer

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Origins lets other nodes know where dead letters come from. A letter can be sent back only by a node that knows that, and the message has
// no room for it. So the origin travels beside it, in the lines of queue.FormatLetters:
//
//   - before a replicated letter is stored, to all other nodes, one of which may take its journal over;
//   - with a letter that a drain moves;
//   - before a letter that a handover copies;
//   - to a node that has missed them, when it asks, before it lists or sends back letters.
type Origins struct {
	o       Options
	streams *streams
}

// The purposes of the streams for origins.
const (
	TellOriginsPurpose = "origins"
	AskOriginsPurpose  = "origins-of"
)

const (
	// MaxLearntOrigins limits the origins that are worth asking for at once. Other nodes keep no more.
	MaxLearntOrigins = 250_000

	// maxAskedOrigins limits the ids in one question.
	maxAskedOrigins = 1000

	maxOriginsBytes = 10_000 << 9
)

var originsCall = peers.Call[[]message.ID, string]{
	Name: AskOriginsPurpose, OnStream: true, Question: peers.JSON[[]message.ID](maxOriginsBytes), Answer: peers.JSON[string](maxOriginsBytes),
	CallOptions: peers.CallOptions{Timeout: 2 * time.Second},
}

// newOrigins registers the handlers by which nodes tell and ask each other which channel a dead letter came from.
func newOrigins(o Options, s *streams) *Origins {
	or := &Origins{o, s}
	s.receive(TellOriginsPurpose, inOwnGoroutine(func(lines []byte) []byte {
		or.record(queue.ParseLetters(lines))
		return nil
	}))
	originsCall.Handle(o.Peers, func(_ context.Context, ids []message.ID) (string, error) {
		return string(queue.FormatLetters(or.known(ids))), nil
	})
	return or
}

// record saves where dead letters came from, as another node has reported it.
func (or *Origins) record(letters []queue.Letter) {
	if len(letters) > 0 { // most batches have none, and need not wait for the file
		or.o.Broker.LearnLetters(letters)
	}
}

// known returns this node's records of where the dead letters among ids came from.
func (or *Origins) known(ids []message.ID) (all []queue.Letter) {
	for _, id := range ids {
		all = append(all, or.o.Broker.Letters(id)...)
	}
	return all
}

// Share tells all nodes where the dead letters for a replicated topic came from, since any may take its journal over
// and have to send them back. A node that misses this asks later.
func (or *Origins) Share(topic string, letters []queue.Letter) {
	if len(letters) == 0 || or.o.PolicyOf(topic).Replicas <= 1 {
		return
	}
	or.o.Peers.Visit(context.Background(), or.o.Peers.Others(), originsCall.CallOptions, func(ctx context.Context, m peers.Member) error {
		return or.send(ctx, m, letters)
	})
}

// Pass tells the node to which messages are being moved where the dead letters among them came from, so that it can
// send them back. For a replicated topic it tells all nodes.
func (or *Origins) Pass(ctx context.Context, to peers.Member, topic string, batch []message.Message) error {
	letters := or.known(message.IDs(batch))
	or.Share(topic, letters)
	if to.Self {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, backlogTimeout)
	defer cancel()
	return or.send(ctx, to, letters)
}

func (or *Origins) send(ctx context.Context, to peers.Member, letters []queue.Letter) error {
	if len(letters) == 0 {
		return nil
	}
	const repeatable = true
	_, _, err := or.streams.send(ctx, streamKey{to.ID, TellOriginsPurpose}, repeatable, queue.FormatLetters(letters))
	return err
}

// Learn asks the other nodes where those messages come from whose origin this node does not know. It reports whether it has learnt any.
func (or *Origins) Learn(ctx context.Context, ids []message.ID) bool {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id message.ID) bool {
		_, known := or.o.Broker.Letter(id)
		return known
	})
	for some := range slices.Chunk(ids, maxAskedOrigins) {
		answers, _ := originsCall.AskAll(ctx, or.o.Peers, or.o.Peers.Others(), some) // a letter without an origin is shown as such
		for _, a := range answers {
			or.record(queue.ParseLetters([]byte(a.Value)))
		}
	}
	return len(or.known(ids)) > 0
}
