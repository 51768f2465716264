package gossip

import (
	"encoding/binary"
	"errors"
	"hash/maphash"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

// counterState is a State of counters, one for each owner; the higher one wins.
type counterState struct {
	mu       sync.Mutex
	counters map[string]uint64
	pad      int // bytes of padding in every chunk
}

func newCounterState() *counterState { return &counterState{counters: make(map[string]uint64)} }

var counterSeed = maphash.MakeSeed()

func (s *counterState) Hash() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	var h uint64
	for owner, n := range s.counters {
		h ^= maphash.String(counterSeed, string(s.entry(owner, n)))
	}
	return h
}

func (s *counterState) entry(owner string, n uint64) []byte {
	return binary.BigEndian.AppendUint64(appendText(nil, owner), n)
}

func (s *counterState) Digest() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	var b []byte
	for _, owner := range slices.Sorted(maps.Keys(s.counters)) {
		b = append(b, s.entry(owner, s.counters[owner])...)
	}
	return b
}

func (s *counterState) Missing(digest []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	var want []byte
	for r := (reader{rest: digest}); len(r.rest) > 0 && !r.bad; {
		owner, n := r.text(), r.uint64()
		if !r.bad && s.counters[owner] < n {
			want = appendText(want, owner)
		}
	}
	return want
}

func (s *counterState) Answer(want []byte) [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	var chunks [][]byte
	for r := (reader{rest: want}); len(r.rest) > 0 && !r.bad; {
		owner := r.text()
		if n, ok := s.counters[owner]; ok {
			chunks = append(chunks, s.chunk(owner, n))
		}
	}
	return chunks
}

// chunk returns a chunk that sets the owner's counter to n. A hint only announces that value.
func (s *counterState) chunk(owner string, n uint64) []byte {
	return append(append([]byte{'='}, s.entry(owner, n)...), padding[:s.pad]...)
}

// padding cannot be compressed.
var padding = func() []byte {
	b := make([]byte, maxChunk)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

func (s *counterState) hint(owner string, n uint64) []byte {
	return append([]byte{'?'}, s.entry(owner, n)...)
}

func (s *counterState) Merge(chunk []byte) (lacking bool, err error) {
	r := reader{rest: chunk}
	kind, owner, n := r.uint8(), r.text(), r.uint64()
	if r.bad || (kind != '=' && kind != '?') {
		return false, errors.New("malformed chunk")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counters[owner] >= n || kind == '?' {
		return s.counters[owner] < n, nil
	}
	s.counters[owner] = n
	return false, nil
}

// bump raises an owner's counter and returns the chunk that says so.
func (s *counterState) bump(owner string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counters[owner]++
	return s.chunk(owner, s.counters[owner])
}

func (s *counterState) count(owner string) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counters[owner]
}
