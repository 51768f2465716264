package raftstore

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
)

// An entry of the log is a version byte, a kind byte and the payload of that kind.
const entryVersion = 1

const (
	entryCommands = 'c' // request id, then the machine's commands as blocks
	entryIdentity = 'i' // identity as JSON: the first entry of every group
	entryOff      = 'o' // turns the catalog off
	entryOn       = 'O' // turns it on again
)

const requestIDSize = 16

// requestID names an entry, so that one that was sent twice is applied once.
type requestID [requestIDSize]byte

func newRequestID() (r requestID) {
	_, _ = rand.Read(r[:]) // never fails
	return r
}

// newID returns 128 random bits in hex.
func newID() string {
	r := newRequestID()
	return hex.EncodeToString(r[:])
}

var errEntry = errors.New("entry of the log cannot be read")

func encodeCommands(id requestID, cmds ...[]byte) []byte {
	return appendBlocks(append([]byte{entryVersion, entryCommands}, id[:]...), cmds...)
}

// appendBlocks appends each block to b, after its length as a varint.
func appendBlocks(b []byte, blocks ...[]byte) []byte {
	for _, one := range blocks {
		b = append(binary.AppendUvarint(b, uint64(len(one))), one...)
	}
	return b
}

// splitBlocks is the reverse of appendBlocks.
func splitBlocks(b []byte) (blocks [][]byte, err error) {
	for len(b) > 0 {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return nil, errEntry
		}
		end := n + int(size)
		blocks, b = append(blocks, b[n:end:end]), b[end:]
	}
	return blocks, nil
}

func encodeIdentity(id identity) []byte {
	b, _ := json.Marshal(id) // strings and numbers cannot fail
	return append([]byte{entryVersion, entryIdentity}, b...)
}

// encodeSwitch encodes an entry that turns the catalog off or on, for the kind entryOff or entryOn.
func encodeSwitch(kind byte) []byte { return append([]byte{entryVersion, kind}, newID()...) }

// entry is a decoded entry of the catalog's log.
type entry struct {
	kind byte

	// id and cmds are set for entryCommands.
	id   requestID
	cmds [][]byte

	// identity is set for entryIdentity.
	identity identity
}

func decodeEntry(b []byte) (e entry, err error) {
	if len(b) < 2 || b[0] != entryVersion {
		return e, errEntry
	}
	e.kind, b = b[1], b[2:]
	switch e.kind {
	case entryCommands:
		if len(b) < requestIDSize {
			return e, errEntry
		}
		copy(e.id[:], b)
		e.cmds, err = splitBlocks(b[requestIDSize:])
	case entryIdentity:
		if err := json.Unmarshal(b, &e.identity); err != nil {
			return e, fmt.Errorf("%w: %w", errEntry, err)
		}
	}
	return e, err
}

// identity says which group the state belongs to.
type identity struct {
	// Cluster is a random id, which the group's first leader chooses.
	Cluster string `json:"cluster"`

	// Generation rises with every recovery of the group.
	Generation uint64 `json:"generation"`

	// Off is set while an operator has turned the catalog off.
	Off bool `json:"off,omitempty"`
}

// same reports whether both name the same group and generation, whether or not the catalog is off.
func (i identity) same(o identity) bool {
	return i.Cluster == o.Cluster && i.Generation == o.Generation
}
