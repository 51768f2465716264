package gossip

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"time"
)

// memberlist sends to addresses, but an address may later belong to a different node. So everything sent to a member begins with an
// envelope that holds the member's id, and a node ignores envelopes with another id. Seeds get no envelope, because only their address
// is known.
//
// An envelope is this byte, the id's length and the id. It precedes memberlist's label, which begins with a different byte.
const envelopeMark = 245

// idPrefix marks a name given to memberlist as the id of a member that it does not know.
const idPrefix = "="

var errNotForUs = errors.New("meant for a node that had this address before")

// envelope returns the prefix that names a message's recipient, so that a node that reuses the address ignores it.
func envelope(id string) []byte { return appendText([]byte{envelopeMark}, id) }

// openPacket strips the recipient's id from a packet, and reports whether it is this node's. A packet to a seed has no
// such id, and is accepted.
func openPacket(b []byte, self string) (content []byte, forUs bool) {
	if len(b) == 0 || b[0] != envelopeMark {
		return b, true
	}
	r := reader{rest: b[1:]}
	to := r.text()
	return r.rest, !r.bad && to == self
}

// openStream strips the recipient's id from a stream, if it has one, and fails if that is another node's. The prefix
// consists of envelopeMark, one byte of length, and the id.
func openStream(conn io.Reader, self string) (io.Reader, error) {
	var b [255]byte
	if _, err := io.ReadFull(conn, b[:1]); err != nil {
		return nil, err
	}
	if b[0] != envelopeMark {
		return io.MultiReader(bytes.NewReader(b[:1]), conn), nil
	}
	if _, err := io.ReadFull(conn, b[:1]); err != nil {
		return nil, err
	}
	to := b[:b[0]]
	if _, err := io.ReadFull(conn, to); err != nil {
		return nil, err
	}
	if string(to) != self {
		return nil, errNotForUs
	}
	return conn, nil
}

// removal is a process that was removed from the table but that memberlist may still send to.
type removal struct {
	id string
	at time.Time
}

// removedFor is how long a removal is kept. It is longer than memberlist keeps sending to dead nodes.
const removedFor = time.Minute

// removeProcess drops a process, but keeps its id to address what memberlist may still send to it. t.mu is held.
func (t *table) removeProcess(p *process, now time.Time) {
	delete(t.byPeer, p.peerName())
	t.removed[p.peerName()] = removal{p.id, now}
}

// addressee returns the id of the member behind one of memberlist's node names, or "" if it is unknown.
func (t *table) addressee(name string) string {
	if id, ok := strings.CutPrefix(name, idPrefix); ok {
		return id
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.byPeer[name]; p != nil {
		return p.id
	}
	return t.removed[name].id
}
