package registry

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"time"
)

// A chunk is a version byte followed by records, each with a type and a length, so that a reader can skip types that
// it does not know. Numbers are uvarints, owners 16 raw bytes, and a text follows its length.
const (
	wireVersion = 1

	recordVersion  = 1 // owner, generation, version: only says that there is that version
	recordDelta    = 2 // owner, generation, from, to, entries
	recordSnapshot = 3 // owner, generation, version, last (0 or 1), after, entries: all live ones with keys above after
	recordDead     = 4 // owner, generation, milliseconds: the node has been dead for that long

	maxChunk  = 1 << 20
	maxRecord = maxChunk - 64
	maxKey    = 512
	maxValue  = 4096
	maxNumber = 1 << 62
	maxTTL    = 100 * 24 * time.Hour
	maxAway   = uint64(maxTTL / time.Millisecond)

	entryDeleted = 1
	entryExpires = 2
)

var (
	errMalformed      = errors.New("malformed registry chunk")
	errUnknownVersion = errors.New("registry chunk has an unknown version")
)

// record is one piece of a chunk.
type record struct {
	kind byte

	// digestEntry names the document, and the version to which the record leads. In recordDead, the
	// version is instead the milliseconds since the death.
	digestEntry

	// from is the version on which a delta builds.
	from uint64

	// after is the last key of a snapshot's previous part, or empty in its first part.
	after string

	// last is set in the final part of a snapshot.
	last bool

	entries []keyedEntry
}

// validID reports whether id has the form of a node's permanent id: 32 lower-case hex digits.
func validID(id string) bool {
	b, err := hex.DecodeString(id)
	return err == nil && len(b) == 16 && hex.EncodeToString(b) == id
}

func appendOwner(b []byte, owner string) []byte {
	b, _ = hex.AppendDecode(b, []byte(owner)) // ids are checked when they are received
	return b
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendRecord(b []byte, kind byte, body []byte) []byte {
	b = binary.AppendUvarint(append(b, kind), uint64(len(body)))
	return append(b, body...)
}

// appendHead appends an owner and some numbers, with which each record and digest entry begins.
func appendHead(b []byte, owner string, numbers ...uint64) []byte {
	b = appendOwner(b, owner)
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// appendEntry encodes an entry. Its expiry travels as the time that is left, so clocks need not agree.
func appendEntry(b []byte, key string, e entry, now instant) []byte {
	var flags byte
	if e.deleted {
		flags |= entryDeleted
	} else if e.expires != 0 {
		flags |= entryExpires
	}
	b = binary.AppendUvarint(append(b, flags), e.version)
	b = appendText(b, key)
	if flags&entryExpires != 0 {
		b = binary.AppendUvarint(b, uint64(max(1, (e.expires-now).Milliseconds())))
	}
	if !e.deleted {
		b = appendText(b, e.value)
	}
	return b
}

// reader decodes received bytes. After the first malformed value bad is set, and it returns only zeros.
type reader struct {
	b   []byte
	bad bool
}

// number reads a uvarint. It sets r.bad and returns 0 if that is malformed or above maxNumber.
func (r *reader) number() uint64 {
	n, size := binary.Uvarint(r.b)
	if size <= 0 || n > maxNumber {
		r.b, r.bad = nil, true
		return 0
	}
	r.b = r.b[size:]
	return n
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.b)) {
		r.b, r.bad = nil, true
		return nil
	}
	taken := r.b[:n]
	r.b = r.b[n:]
	return taken
}

func (r *reader) octet() byte {
	if b := r.take(1); len(b) == 1 {
		return b[0]
	}
	return 0
}

// text reads a string that follows its length. It sets r.bad if the string is cut off or longer than
// limit.
func (r *reader) text(limit uint64) string {
	n := r.number()
	if n > limit {
		r.b, r.bad = nil, true
		return ""
	}
	return string(r.take(n))
}

func (r *reader) owner() string { return hex.EncodeToString(r.take(16)) }

// decodeChunk decodes a whole chunk before anything of it is applied, so that garbage at its end changes nothing. It also
// returns how many records of unknown types it skipped.
func decodeChunk(chunk []byte) (records []record, skipped int, err error) {
	r := reader{b: chunk}
	if r.octet() != wireVersion {
		return nil, 0, errUnknownVersion
	}
	for len(r.b) > 0 {
		kind := r.octet()
		body := reader{b: r.take(r.number())}
		if r.bad {
			return nil, 0, errMalformed
		}
		if kind < recordVersion || kind > recordDead {
			skipped++
			continue
		}
		rec := body.record(kind)
		if body.bad {
			return nil, 0, errMalformed
		}
		records = append(records, rec)
	}
	return records, skipped, nil
}

// record decodes the body of a record of a known kind. It sets r.bad if the body is malformed.
func (r *reader) record(kind byte) record {
	rec := record{kind: kind, digestEntry: digestEntry{owner: r.owner(), generation: r.number()}}
	if kind == recordDelta {
		rec.from = r.number()
	}
	rec.version = r.number()
	if kind == recordSnapshot {
		rec.last = r.number() == 1
		rec.after = r.text(maxKey)
	}
	if kind == recordDelta && rec.from >= rec.version {
		r.bad = true
	}
	for (kind == recordDelta || kind == recordSnapshot) && len(r.b) > 0 && !r.bad {
		rec.entries = append(rec.entries, r.entry(&rec))
	}
	return rec
}

// entry reads one entry of a record. It sets r.bad if the entry is malformed or cannot belong to that record.
func (r *reader) entry(rec *record) keyedEntry {
	flags := r.octet()
	k := keyedEntry{entry: entry{version: r.number(), deleted: flags&entryDeleted != 0}, key: r.text(maxKey)}
	if flags&entryExpires != 0 {
		k.expires = max(1, min(time.Duration(r.number()), maxTTL/time.Millisecond)) * time.Millisecond
	}
	if !k.deleted {
		k.value = r.text(maxValue)
	}
	outside := k.version <= rec.from || k.version > rec.version
	deletedInSnapshot := k.deleted && rec.kind == recordSnapshot
	unknownFlags := flags&^(entryDeleted|entryExpires) != 0
	if k.key == "" || outside || deletedInSnapshot || unknownFlags {
		r.bad = true
	}
	return k
}
