package fence

import (
	"encoding/binary"
	"slices"
)

// Board has a note of each node, which gossip copies to all others, also to those that start or reconnect later.
type Board interface {
	// Announce sets this node's note.
	Announce(note []byte)

	// Version rises whenever a note changes.
	Version() uint64

	// Notes returns the notes by the ids of their nodes, including those that are down.
	Notes() map[string]string
}

// A note lists the last epochs that a node has seen begin, each as the producer and the number in big endian.
const (
	epochSize = 8 + 8

	// maxNoted is how many epochs fit into the 4 kB that the registry allows a note.
	maxNoted = 256
)

// gossip is the state of a node's exchange of epochs. Fences.mu guards it.
type gossip struct {
	board Board

	// own holds the epochs in this node's note, the oldest first, and one for each producer.
	own []Epoch

	// version is that of the board when it was last read.
	version uint64

	// read holds the notes as they were then, by node id, so that only changed ones are parsed.
	read map[string]string
}

// announce adds an epoch to this node's note.
func (g *gossip) announce(e Epoch) {
	g.own = slices.DeleteFunc(g.own, func(earlier Epoch) bool { return earlier.Producer == e.Producer })
	g.own = append(g.own, e)
	g.own = g.own[max(len(g.own)-maxNoted, 0):]
	g.board.Announce(formatNote(g.own))
}

// changedEpochs returns the epochs of the notes that have changed since the last call.
func (g *gossip) changedEpochs() (epochs []Epoch) {
	version := g.board.Version()
	if version == g.version {
		return nil
	}
	notes := g.board.Notes()
	for node, note := range notes {
		if note != g.read[node] {
			epochs = append(epochs, parseNote(note)...)
		}
	}
	g.version, g.read = version, notes
	return epochs
}

func formatNote(epochs []Epoch) []byte {
	note := make([]byte, 0, len(epochs)*epochSize)
	for _, e := range epochs {
		note = e.Append(note)
	}
	return note
}

func parseNote(note string) (epochs []Epoch) {
	for e, rest, ok := CutEpoch([]byte(note)); ok; e, rest, ok = CutEpoch(rest) {
		epochs = append(epochs, e)
	}
	return epochs
}

// Append appends the epoch as it travels between nodes.
func (e Epoch) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.Producer), e.Number)
}

// CutEpoch reads what Append writes from the start of b. It returns false if b is too short.
func CutEpoch(b []byte) (e Epoch, rest []byte, ok bool) {
	if len(b) < epochSize {
		return e, b, false
	}
	return Epoch{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}, b[epochSize:], true
}
