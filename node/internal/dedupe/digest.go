// Package dedupe remembers the ids that a topic has stored lately, and decides which published messages are repeats.
//
// A topic with dedupe retains its messages for the window, and the ids are an index of them that only memory has. Whoever takes the topic's
// publishes next builds it again from the journal. So an id is known if, and only if, its message was committed, and there is no second
// record that could disagree with the first.
//
//	digest.go  what is kept of a message
//	table.go   millions of those in little memory
//	window.go  publishers that run at once, and the first reading of the stored messages
package dedupe

import (
	"crypto/sha256"
	"hash/crc32"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
)

// ID stands for an id, however long that is. The zero value is none.
//
// Two ids with the same 96 bits would cost a message. With 40 million in the window and 113,000 new ones a second, that is to be expected
// once in 500 million years.
type ID [12]byte

// Digest is what is kept of a message.
type Digest struct {
	ID ID

	// Body is a checksum of the body. It only decides how a repeat is reported.
	Body uint32
}

// HasID reports whether the message has an id.
func (d Digest) HasID() bool { return d.ID != ID{} }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// DigestOf returns the digest of a body whose id is in a field.
func DigestOf(f field.Field, body string) Digest {
	id, presence := f.Value(body)
	if !presence.Given() {
		return Digest{}
	}
	if presence == field.Zero { // an id of 0 may just be unset, so only an equal body is a duplicate
		id = body
	}
	sum := sha256.Sum256(readOnly(id))
	return Digest{ID(sum[:]), crc32.Checksum(readOnly(body), castagnoli)}
}

// readOnly returns the bytes of a string without copying them. They must not be modified.
func readOnly(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }
