package queue

import (
	"hash/maphash"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// An id alone does not name a message. Nodes that had the same node id, as stock nsqds may, have given out the same ids, and relays, drains
// and failovers bring their messages into one channel.

// identity tells a message from the others with its id. It needs no body, which may have stayed in a journal.
type identity struct {
	id        message.ID
	published int64
}

func identityOf(m *message.Message) identity { return identity{m.ID, m.Timestamp} }

// fingerprint tells a loaded message from all others but its exact copies, in whichever place it is.
type fingerprint struct {
	identity
	origin message.Origin
	body   string // unless a journal has the message, which lends each id only once; coarse clocks give equal times
}

// fingerprintOf returns a key by which a message is found again in memory. Ids can collide between nodes, so it
// includes the body, unless a journal has the message and hands out each id only once.
func fingerprintOf(m *message.Message) fingerprint {
	f := fingerprint{identity: identityOf(m)}
	if m.StoredElsewhere() {
		f.origin = m.Origin
	}
	if !m.Durable() {
		f.body = m.Body
	}
	return f
}

var hashSeed = maphash.MakeSeed()
