package journal

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// header holds what a journal knows of a topic, apart from its messages and cursors. Messages have sequence numbers from 1.
//
// It includes the facts that a later leader needs: when the topic was created, so that a delete covers it whenever it gets a leader, and
// which retention was set, by which policy. They follow the fields of a record, and a stored record may lack them.
type header struct {
	// last is the sequence number of the newest message, or 0.
	last uint64

	// released is the last message that the channels may read. Later ones wait in the topic. It never
	// exceeds last.
	released uint64

	// open is set if new messages are released at once. A topic that is paused or has no channel is
	// not open.
	open bool

	// dropped has the messages that were removed before their release, or lost in a damaged entry.
	// Cursors and counts skip them.
	dropped spanSet

	// retains is set if finished messages are kept for replay.
	retains bool

	// firstRetained is the sequence number at which that history begins. It counts only with retains.
	firstRetained uint64

	// keptFrom is the sequence number from which finished messages stay for late channels, or 0; see
	// late_channels.go.
	keptFrom uint64

	// removedAt has the first message after each channel that was removed meanwhile. It is replaced, never
	// changed, because copies of the header share it.
	removedAt map[string]uint64

	// created is the topic's creation stamp, which decides which deletes apply to it. 0 is unknown.
	created uint64

	// recorded is the retention that a leader has last written to the log. Topic.retention is the one
	// in force.
	recorded Retention

	// stage says how far a move to or from another journal has come.
	stage Stage

	// destination says where the messages go while the stage is Leaving.
	destination string
}

// apply applies a record that changes nothing but the header. The leader applies it twice: to its own header when it proposes the record,
// and to the state when that is committed. unread is the first message that some cursor has not read.
func (h *header) apply(kind byte, r *reader, unread uint64) error {
	switch kind {
	case kindOpen:
		if h.open = r.bool(); h.open {
			h.released = h.last
		} else if len(r.Rest) > 0 { // a record that closes the topic may name the last released message
			h.released = min(r.Uint(), h.last)
		}
	case kindDropWaiting:
		through := min(r.Uint(), h.last)
		var later []span // further messages to drop, from the middle of the queue
		if len(r.Rest) > 0 {
			later = r.spans()
		}
		h.drop(through, later, h.orKeptFrom(h.oldestKept(unread)))
	case kindRetain:
		h.retains, h.firstRetained = r.bool(), r.Uint()
		h.readMetadata(r)
		h.forgetRemoved()
	default:
		return fmt.Errorf("kind %q: %w", kind, errFormat)
	}
	return nil
}

// extend counts n newly published messages. An open topic releases them to its channels at once.
func (h *header) extend(n uint64) {
	if h.last += n; h.open {
		h.released = h.last
	}
}

// drop marks unreleased messages as dropped: all up to through, and the later spans. It forgets earlier drops that lie
// before oldest, the first message that is still kept.
func (h *header) drop(through uint64, later []span, oldest uint64) {
	var all []span
	for _, s := range append(later, span{0, through}) {
		if s := (span{max(s.from, h.released+1), min(s.to, h.last)}); s.from <= s.to {
			all = append(all, s)
		}
	}
	if len(all) == 0 {
		return
	}
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	h.dropped = h.dropped.with(all, oldest)
	h.released = max(h.released, through)
}

// after returns the sequence number reached by skipping n messages from number. Dropped messages do not count.
func (h *header) after(number, n uint64) uint64 {
	for from, to := range h.undropped(number, noNumber) {
		if n <= to-from {
			return from + n
		}
		n -= to - from
	}
	return noNumber
}

// oldestKept returns the first retained message. Without retention it returns unread, the first unread message.
func (h *header) oldestKept(unread uint64) uint64 {
	if h.retains {
		return min(h.firstRetained, unread) // a stored firstRetained may lie beyond unread messages
	}
	return unread
}

// orKeptFrom returns a sequence number, or that of the first message which stays for late channels if that is lower.
func (h *header) orKeptFrom(number uint64) uint64 { return min(number, cmp.Or(h.keptFrom, noNumber)) }

// undropped returns the parts of [from, to) that were not dropped.
func (h *header) undropped(from, to uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(from, to uint64) bool) {
		for from < to {
			s, _ := h.dropped.next(from)
			if (from < s.from && !yield(from, min(s.from, to))) || s.to >= to {
				return
			}
			from = s.to + 1
		}
	}
}

// nextUndropped returns the first range [from, to) at or after number in which no message was dropped.
func (h *header) nextUndropped(number uint64) (from, to uint64) {
	for from, to := range h.undropped(number, noNumber) {
		return from, to
	}
	return noNumber, noNumber
}

// count counts the messages with sequence numbers in [from, to) that were not dropped.
func (h *header) count(from, to uint64) int64 {
	if from >= to {
		return 0
	}
	return int64(to - from - (h.dropped.countBefore(to) - h.dropped.countBefore(from)))
}

// countFrom counts the messages from a sequence number on.
func (h *header) countFrom(number uint64) int64 { return h.count(number, h.last+1) }

// appendRetain appends the fields of a kindRetain record: whether and from where finished messages
// are kept, and the topic's metadata.
func (h *header) appendRetain(b []byte) []byte {
	return h.appendMetadata(binary.AppendUvarint(appendBool(b, h.retains), h.firstRetained))
}

// The flags in the metadata.
const (
	retentionFromFile = 1 << iota
	retentionShared
	hasStage // the stage and the destination follow the flags
)

// flagBits is how many bits are for those flags. The number above them is keptFrom: release 1.2 ignores it there,
// whereas it would misread a further field in a snapshot.
const flagBits = 8

// appendMetadata appends the topic's creation stamp and recorded retention and, for a log that is
// part of a move between journals, its stage and destination.
func (h *header) appendMetadata(b []byte) []byte {
	flags := h.keptFrom << flagBits
	if h.recorded.FromFile {
		flags |= retentionFromFile
	}
	if h.recorded.Shared {
		flags |= retentionShared
	}
	b = appendUints(b, h.created, uint64(h.recorded.Age), uint64(h.recorded.Bytes), h.recorded.Version)
	if h.stage == AtRest {
		return appendUints(b, flags)
	}
	return message.AppendText(appendUints(b, flags|hasStage, uint64(h.stage)), h.destination)
}

// readMetadata reads the output of appendMetadata, if there is any.
func (h *header) readMetadata(r *reader) {
	if len(r.Rest) > 0 {
		h.created = r.Uint()
		h.recorded = Retention{Age: time.Duration(r.Uint()), Bytes: int64(r.Uint()), Version: r.Uint()}
		flags := r.Uint()
		h.recorded.FromFile, h.recorded.Shared = flags&retentionFromFile != 0, flags&retentionShared != 0
		h.keptFrom = flags >> flagBits
		h.stage, h.destination = AtRest, ""
		if flags&hasStage != 0 {
			h.stage, h.destination = Stage(r.Uint()), r.string()
		}
	}
}

// appendNumbering appends last, released, open and the dropped spans, for a snapshot.
func (h *header) appendNumbering(b []byte) []byte {
	return appendSpans(appendBool(appendUints(b, h.last, h.released), h.open), h.dropped.all())
}

func (h *header) readNumbering(r *reader) {
	h.last, h.released, h.open = r.Uint(), r.Uint(), r.bool()
	h.dropped = newSpanSet(r.spans())
}

func appendSpans(b []byte, spans []span) []byte {
	b = appendUints(b, uint64(len(spans)))
	for _, s := range spans {
		b = appendUints(b, s.from, s.to)
	}
	return b
}

func (r *reader) spans() (all []span) {
	for range r.count(2) {
		all = append(all, span{r.Uint(), r.Uint()})
	}
	return all
}
