package journal

import "github.com/nsqmesh/nsqmesh/node/message"

// Places says who still needs which messages of a topic, by their sequence numbers. It is a copy, taken at one moment.
type Places struct {
	// Retained is the number from which finished messages are kept. It is above Last if none are.
	Retained uint64

	// Released is the last message that went to the channels. Later ones wait in the topic.
	Released uint64

	// Last is the sequence number of the newest message, or 0.
	Last uint64

	Channels map[string]Progress

	// InDoubt is set if another node may lead the journal by now, and may have later messages.
	InDoubt bool
}

// CompactPlaces returns which messages the topic retains and which each channel has yet to finish,
// at this moment. It is compact because it shares most of its memory with the cursors.
func (t *Topic) CompactPlaces() Places {
	p := Places{Channels: map[string]Progress{}, InDoubt: t.journal.leaseExpired()}
	describe := map[string]func() Progress{}
	t.mu.Lock()
	p.Retained, p.Released, p.Last = t.last+1, t.released, t.last
	if t.retains {
		p.Retained = t.oldest()
	}
	for name, c := range t.cursors {
		describe[name] = c.progress() // captures the cursor, and leaves the slow part until after the unlock
	}
	t.mu.Unlock()
	for name, progress := range describe {
		p.Channels[name] = progress()
	}
	return p
}

// ReadFrom returns some consecutive messages, which must not be modified: the first that the topic still has from a
// sequence number on. It returns none at the end. lost counts the messages before them that it skipped because they are
// damaged.
func (t *Topic) ReadFrom(from uint64) (first uint64, batch []message.Message, lost int64, err error) {
	h, table := t.view()
	return h.readRuns(table, readHint{from, allMessages}, t.load)
}
