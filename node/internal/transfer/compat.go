package transfer

// This file has what a node of protocol 4 needs.

// numbersFrames reports whether all nodes read numbered frames. Otherwise a stream carries one frame at a time.
func (s *streams) numbersFrames() bool { return s.mesh.Protocol() > 4 }

// isEnvelope reports whether a frame has the current format. A node of protocol 4 may send a bare batch instead, and
// expects plain text as the answer.
func isEnvelope(frame []byte) bool { return len(frame) > 0 && frame[0] == envelopeMark }

// shortText returns the error's text, cut so that the whole answer fits into the 1 kB that protocol 4 reads.
func (r Result) shortText() string {
	const maxAnswer, headerSize = 1 << 10, 2
	text := r.Text()
	return text[:min(len(text), maxAnswer-headerSize)]
}

// affinityOf returns a key that is equal for batches which should go to the same node: those of one channel. For a topic
// with history it covers all channels, because protocol 4 compares waiting messages with the history on their node.
func (s *Sender) affinityOf(b Batch) string {
	if s.o.Policies().For(b.Topic).Retains() {
		return b.Topic + ":"
	}
	return b.Topic + ":" + b.Channel
}
