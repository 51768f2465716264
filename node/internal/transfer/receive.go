package transfer

import "github.com/nsqmesh/nsqmesh/node/message"

// Receive registers store as the handler for batches of one kind that other nodes send here.
func (s *Sender) Receive(kind Kind, store func(Batch) Result) {
	s.streams.receive(string(kind), func(frame []byte) []byte {
		b, letters, err := decodeEnvelope(frame, s.o.Broker.Clock())
		r := Decline(err)
		if err == nil {
			s.Origins.record(letters) // first, so that no dead letter is stored without a record of where it came from
			b.HasLetters = len(letters) > 0
			if kind == Moved { // decoding has corrected the due times for clock skew, which must not happen twice
				message.AlignDelays(b.Messages, s.o.Broker.Clock().Now())
			}
			r = store(b)
		}
		if kind == Deduped && r.Fate == Stored {
			r.Detail = message.Repeats(b.Messages)
		}
		return r.encode()
	})
}
