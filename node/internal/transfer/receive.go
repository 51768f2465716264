package transfer

import (
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Receive registers store as the handler for batches of one kind that other nodes send here.
func (s *Sender) Receive(kind Kind, store func(Batch) Result) {
	s.streams.receiveFrom(string(kind), func(node string) frameHandler {
		return inOwnGoroutine(func(frame []byte) []byte {
			b, letters, err := decodeEnvelope(frame, s.o.Broker.Clock())
			if err != nil {
				return Decline(err).encode()
			}
			b.FromPermanent = b.Drained && s.isPermanent(node)
			return s.storeReceived(kind, b, letters, store).encode()
		})
	})
}

// isPermanent reports whether a node is known, and is no sidecar.
func (s *Sender) isPermanent(node string) bool {
	m, known := s.o.Peers.Members().Find(node)
	return known && !m.Sidecar
}

// ReceiveForwarded is like Receive for the kind Forwarded, but the batches that arrive together share a queue.PutGroup.
// start is like that type's Start, and must not block. store gets the batches for which it reports false.
func (s *Sender) ReceiveForwarded(start func(*queue.PutGroup, Batch, func(error)) bool, store func(Batch) Result) {
	s.streams.receive(string(Forwarded), func(g *queue.PutGroup, frame []byte, reply func([]byte)) {
		b, letters, err := decodeEnvelope(frame, s.o.Broker.Clock())
		if err != nil {
			reply(Decline(err).encode())
			return
		}
		started := len(letters) == 0 && start(g, b, func(err error) { reply(ResultOf(err).encode()) })
		if !started {
			g.Go(func() { reply(s.storeReceived(Forwarded, b, letters, store).encode()) })
		}
	})
}

// storeReceived passes a batch of another node to store, and returns the answer for that node.
func (s *Sender) storeReceived(kind Kind, b Batch, letters []queue.Letter, store func(Batch) Result) Result {
	// The origins come first, so that no dead letter is stored without one.
	s.Origins.record(letters)
	b.HasLetters = len(letters) > 0
	if kind == Moved { // decoding has corrected the due times for clock skew, which must not happen twice
		message.AlignDelays(b.Messages, s.o.Broker.Clock().Now())
	}
	r := store(b)
	if kind == Deduped && r.Outcome == Stored {
		r.Detail = message.Repeats(b.Messages)
	}
	return r
}
