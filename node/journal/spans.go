package journal

import "sort"

// span is a range of sequence numbers, both included.
type span struct{ from, to uint64 }

// appendSpan appends a span that begins no earlier than the last one, or joins the two.
func appendSpan(spans []span, s span) []span {
	if n := len(spans); n > 0 && spans[n-1].to+1 >= s.from {
		spans[n-1].to = max(spans[n-1].to, s.to)
		return spans
	}
	return append(spans, s)
}

// spanSet holds sorted spans that do not overlap. It is replaced, never modified. Each job that is moved in a paused topic
// adds a span, so a new set shares all chunks that stay the same.
type spanSet []spanChunk

type spanChunk struct {
	spans []span

	// sums[i] is how many sequence numbers spans[:i+1] cover.
	sums []uint64

	// before is how many sequence numbers all earlier chunks cover.
	before uint64
}

// chunkSpans is the most spans in a chunk. A change copies its chunk and the list of all chunks, so
// both very long and very short ones make it slow.
const chunkSpans = 512

func (c *spanChunk) last() uint64 { return c.spans[len(c.spans)-1].to }

// total counts the numbers in the set.
func (s spanSet) total() uint64 {
	if len(s) == 0 {
		return 0
	}
	c := &s[len(s)-1]
	return c.before + c.sums[len(c.sums)-1]
}

// next returns the first span that ends at a number or later, and counts the numbers before that span. Without one, it
// returns a span beyond all numbers.
func (s spanSet) next(number uint64) (_ span, before uint64) {
	i := sort.Search(len(s), func(i int) bool { return s[i].last() >= number })
	if i == len(s) {
		return span{noNumber, noNumber}, s.total()
	}
	c := &s[i]
	at := sort.Search(len(c.spans), func(i int) bool { return c.spans[i].to >= number })
	if at > 0 {
		before = c.sums[at-1]
	}
	return c.spans[at], c.before + before
}

// countBefore counts the sequence numbers in the set that are lower than number.
func (s spanSet) countBefore(number uint64) uint64 {
	if len(s) == 0 {
		return 0
	}
	next, before := s.next(number)
	return before + number - min(next.from, number)
}

func (s spanSet) all() (spans []span) {
	for _, c := range s {
		spans = append(spans, c.spans...)
	}
	return spans
}

// with returns the union with spans that are sorted by their beginnings. It forgets the spans that end before oldest.
func (s spanSet) with(added []span, oldest uint64) spanSet {
	if len(added) == 0 {
		return s
	}
	union := make(spanSet, 0, len(s)+1)
	var merged []span // not yet in union
	addThrough := func(number uint64) {
		for ; len(added) > 0 && added[0].from <= number; added = added[1:] {
			merged = appendSpan(merged, added[0])
		}
	}
	for i, c := range s {
		// A chunk is shared as it is, unless it gains a span, must absorb the spans before it, or has
		// some to forget.
		grows := len(added) > 0 && (added[0].from <= c.last()+1 || i == len(s)-1)
		joins := len(merged) > 0 && (merged[len(merged)-1].to+1 >= c.spans[0].from || len(merged) < chunkSpans/4)
		if !grows && !joins && c.spans[0].to >= oldest {
			union, merged = union.extended(merged), nil
			union = append(union, spanChunk{c.spans, c.sums, union.total()})
			continue
		}
		for _, one := range c.spans {
			if addThrough(one.from); one.to >= oldest {
				merged = appendSpan(merged, one)
			}
		}
		addThrough(c.last() + 1)
	}
	addThrough(noNumber)
	return union.extended(merged)
}

// extended appends later spans, in chunks of equal length.
func (s spanSet) extended(spans []span) spanSet {
	for left := (len(spans) + chunkSpans - 1) / chunkSpans; left > 0; left-- {
		n := len(spans) / left
		c := spanChunk{make([]span, n), make([]uint64, n), s.total()}
		var sum uint64
		for i, one := range spans[:n] {
			sum += one.to + 1 - one.from
			c.spans[i], c.sums[i] = one, sum
		}
		s, spans = append(s, c), spans[n:]
	}
	return s
}
