package registry

import "time"

const (
	hintPause      = 30 * time.Millisecond // changes within it share one broadcast
	maxHint        = 8 << 10
	maxHintChanges = 128 // more changes than that hardly ever fit
)

// hints builds the broadcasts that announce changes in the own document.
type hints struct {
	announced digestEntry // the version that the last one announced
	at        instant
}

// next returns the broadcast that is due for a document, nil for none. The first change after a quiet time is sent at once. A
// small change is sent as a delta, a larger one only as the new version.
func (h *hints) next(d *document, c *clock) []byte {
	if h.announced == d.digestEntry {
		return nil
	}
	now := c.now()
	if next := h.at + hintPause; h.at != 0 && now < next {
		c.schedule(next)
		return nil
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
