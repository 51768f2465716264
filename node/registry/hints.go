package registry

import "time"

const (
	// hintInterval is the least time between two ordinary broadcasts, so that the changes within it
	// share one. More delays lookups on other nodes, and less sends more broadcasts.
	hintInterval = 30 * time.Millisecond

	// maxHint limits the bytes of a delta that is broadcast. A larger change is announced by its
	// version alone, which costs each peer a request.
	maxHint = 8 << 10

	// maxHintChanges spares encoding a delta that would hardly ever fit into maxHint.
	maxHintChanges = 128
)

// A consumer that starts right after the first publish asks for the topic once, and then not for a
// minute. So in a small mesh, a new topic does not wait for hintInterval. A token bucket limits such
// urgent broadcasts, so that thousands of new topics still share a few.
const (
	smallMesh   = 31 // live nodes; beyond that, each node also passes a broadcast on
	urgentEvery = 10 * time.Millisecond
	urgentBurst = 200
)

// hints builds the broadcasts that announce changes in the own document.
type hints struct {
	// announced is the version that the last broadcast announced, and at is when that was sent.
	announced digestEntry
	at        instant

	// urgent is set while a new topic of a small mesh has yet to be announced.
	urgent bool
	// fullAt is when the bucket for urgent broadcasts will be full again. Each one adds urgentEvery.
	fullAt instant
}

// hurryIfNewTopic lets the next broadcast go out without waiting for hintInterval, if the key k
// registers a topic that is new on its producer and at most smallMesh nodes are alive. r.mu is held.
func (r *Registry) hurryIfNewTopic(k string) {
	if isTopic := k[0] == kindTopic || k[0] == kindNsqdTopic; !isTopic || r.own.has(k) {
		return
	}
	live := 0
	for _, d := range r.docs.all {
		if d.alive {
			live++
		}
		if live > smallMesh {
			return
		}
	}
	r.hints.urgent = true
}

// due returns the earliest time for the next broadcast.
func (h *hints) due() instant {
	switch {
	case h.at == 0:
		return 0
	case h.urgent:
		return h.fullAt - urgentBurst*urgentEvery
	}
	return h.at + hintInterval
}

// next returns the broadcast that is due for a document, nil for none. The first change after a quiet time is sent at once. A
// small change is sent as a delta, a larger one only as the new version.
func (h *hints) next(d *document, c *clock) []byte {
	if h.announced == d.digestEntry {
		return nil
	}
	now := c.now()
	if due := h.due(); now < due {
		c.schedule(due)
		return nil
	}
	if h.urgent {
		h.urgent, h.fullAt = false, max(h.fullAt, now)+urgentEvery
	}
	from := h.announced.version
	if h.announced.generation != d.generation {
		from = d.floor // the version that was announced belongs to another generation
	}
	h.announced, h.at = d.digestEntry, now
	if chunk := smallDelta(d, from, now); chunk != nil {
		return chunk
	}
	return appendRecord([]byte{wireVersion}, recordVersion, appendHead(nil, d.owner, d.generation, d.version))
}

// smallDelta returns a chunk with all changes above a version, nil if it would be too large or no delta starts there.
func smallDelta(d *document, from uint64, now instant) (chunk []byte) {
	if from < d.floor || from >= d.version || d.version-from > maxHintChanges {
		return nil
	}
	// So few changes fit into one record, and the callback runs only once.
	d.deltas(from, now, maxRecord, func(kind byte, body []byte) { chunk = appendRecord([]byte{wireVersion}, kind, body) })
	if len(chunk) > maxHint {
		return nil
	}
	return chunk
}
