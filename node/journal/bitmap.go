package journal

import (
	"maps"
	"math/bits"
	"slices"
)

// bitmap is a set of sequence numbers. A sweep of ids looks up millions in no order, and in a map most of those
// would miss the cache. But a few old messages may lie far before the others, so the array has only the latest words.
type bitmap struct {
	// latest has the words from the index first on, and older those before it that are not 0.
	latest []uint64
	first  uint64
	older  map[uint64]uint64
}

const wordBits = 64

// newBitmap returns an empty set for numbers in [from, to). Its array has at most a word for each expected one.
func newBitmap(from, to uint64, expected int) bitmap {
	end := to/wordBits + 1
	words := min(end-min(from, to)/wordBits, uint64(expected))
	return bitmap{latest: make([]uint64, words), first: end - words, older: map[uint64]uint64{}}
}

func (b *bitmap) add(number uint64) {
	if i, bit := number/wordBits, uint64(1)<<(number%wordBits); i >= b.first {
		b.latest[i-b.first] |= bit
	} else {
		b.older[i] |= bit
	}
}

// word returns the bits of the numbers from i*wordBits on.
func (b *bitmap) word(i uint64) uint64 {
	if i >= b.first && i-b.first < uint64(len(b.latest)) {
		return b.latest[i-b.first]
	}
	return b.older[i]
}

func (b *bitmap) has(number uint64) bool { return b.word(number/wordBits)&(1<<(number%wordBits)) != 0 }

// all yields the numbers in rising order.
func (b *bitmap) all(yield func(uint64) bool) {
	indexes := slices.Sorted(maps.Keys(b.older))
	for i := range b.latest {
		indexes = append(indexes, b.first+uint64(i))
	}
	for _, i := range indexes {
		for word := b.word(i); word != 0; word &= word - 1 {
			if !yield(i*wordBits + uint64(bits.TrailingZeros64(word))) {
				return
			}
		}
	}
}
