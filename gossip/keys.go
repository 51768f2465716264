package gossip

import (
	"fmt"
	"slices"
)

// KeyStep is a step on the way from an open mesh to one that requires a key:
//
//	step         the node sends and dials   it admits
//	no key       without a key              nodes without a key
//	KeyAccepted  without the key            both kinds
//	KeyUsed      with the key               both kinds
//	any other    with the key               nodes with the key
//
// Nodes work together if they are at most one row apart. A dialler never falls back, so no peer can
// talk it into a plain connection. A step changes only with a restart, because memberlist reads its
// switches without a lock.
type KeyStep string

// The steps before a node requires its key.
const (
	KeyAccepted KeyStep = "accept"
	KeyUsed     KeyStep = "use"
)

func (s KeyStep) sendsPlain() bool  { return s == KeyAccepted }
func (s KeyStep) admitsPlain() bool { return s == KeyAccepted || s == KeyUsed }

// Keys returns the ring; the first key encrypts, all of them decrypt.
func (m *Mesh) Keys() [][]byte { return slices.Clone(m.keyring.GetKeys()) }

// SetKeys replaces the gossip keys. Neither the old list nor the new one may be empty. A key is rotated without a
// restart in three steps, each on every node: add the new key, put it first, leave out the old one. One goroutine at a
// time may call SetKeys.
//
// When it returns, members that have only a removed key have no link or stream to this node. A silent member delays it by some seconds.
func (m *Mesh) SetKeys(keys [][]byte) (added, removed int, err error) {
	old := m.Keys()
	for _, key := range keys {
		if err := m.keyring.AddKey(key); err != nil {
			return added, 0, fmt.Errorf("add gossip key: %w", err)
		}
		if !hasKey(old, key) {
			added++
		}
	}
	gone := slices.DeleteFunc(old, func(key []byte) bool { return hasKey(keys, key) })
	// memberlist's ring removes a key by moving the ones behind it within a slice that it has handed out to readers. Nothing moves if
	// the key is the last one, so the others go in front of it first: using a key does that, and makes a new slice.
	front := keys
	if len(gone) == 0 {
		front = keys[:1]
	}
	for _, key := range slices.Backward(front) {
		_ = m.keyring.UseKey(key) // fails only for a key that is not in the ring
	}
	for _, key := range slices.Backward(gone) {
		_ = m.keyring.RemoveKey(key) // fails only for the primary key
	}
	if len(gone) > 0 {
		m.ReviewSessions()
	}
	return added, len(gone), nil
}
