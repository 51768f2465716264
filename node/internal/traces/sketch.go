package traces

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math/bits"
	"slices"
)

// digest is a hash that is cheap for short words. Unlike maphash it is the same on all nodes, so that
// their examples of one trace can be merged. A collision costs only an example.
type digest uint64

func digestOf(text string) (d digest) {
	for ; len(text) >= 8; text = text[8:] {
		d = d.with(digest(binary.LittleEndian.Uint64([]byte(text[:8]))))
	}
	var tail digest
	for i := range len(text) {
		tail = tail<<8 | digest(text[i])
	}
	return d.with(tail)
}

// with returns the digest of a sequence that goes on with next.
func (d digest) with(next digest) digest {
	const goldenRatio = 0x9e3779b97f4a7c15
	high, low := bits.Mul64(uint64(d+next)+1, goldenRatio)
	return digest(high ^ low)
}

// sketchBits leaves most bits unset even for the words of the longest trace.
const sketchBits = 4096

// sketch is a set of features, each of which is the bit that a digest chooses.
type sketch [sketchBits / 64]uint64

func (s *sketch) add(d digest) { s[d%sketchBits/64] |= 1 << (d % 64) }

func (s *sketch) has(feature int) bool { return s[uint(feature)/64]&(1<<(uint(feature)%64)) != 0 }

// countShared returns how many features two sketches have in common.
func (s *sketch) countShared(other *sketch) (n int) {
	for i := range s {
		n += bits.OnesCount64(s[i] & other[i])
	}
	return n
}

// without returns the features that another sketch lacks.
func (s *sketch) without(other *sketch) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range s {
			for set := s[i] &^ other[i]; set != 0; set &= set - 1 {
				if !yield(64*i + bits.TrailingZeros64(set)) {
					return
				}
			}
		}
	}
}

// mostRedundant returns the example that is missed least. all has the oldest first.
//
// Whatever varies in a flood, the rest of its words are the commonest features. So this narrows the
// examples down by one feature after another, and spares each that lacks any of those words.
func mostRedundant(all []*Example) *Example {
	alike := sampleOf(all)
	var holders [sketchBits]uint16
	var shared []int
	for _, e := range alike {
		for i, set := range &e.features {
			for ; set != 0; set &= set - 1 {
				feature := 64*i + bits.TrailingZeros64(set)
				holders[feature]++
				if holders[feature] == 2 {
					shared = append(shared, feature)
				}
			}
		}
	}
	slices.SortFunc(shared, func(a, b int) int { return cmp.Compare(holders[b], holders[a]) })

	next := make([]*Example, 0, len(alike))
	for _, feature := range shared {
		next = next[:0]
		for _, e := range alike {
			if e.features.has(feature) {
				next = append(next, e)
			}
		}
		if 2*len(next) > int(holders[feature]) { // otherwise it is a feature of another flood
			alike, next = next, alike
		}
	}
	return alike[0]
}

// sampleSize bounds the work of mostRedundant, which holds up a channel. A flood that fills the
// channel's share also fills a sample.
const sampleSize = 32

// sampleOf returns a new slice of evenly spaced examples.
func sampleOf(all []*Example) []*Example {
	sample := make([]*Example, min(len(all), sampleSize))
	for i := range sample {
		sample[i] = all[i*len(all)/len(sample)]
	}
	return sample
}
