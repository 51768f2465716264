package journal

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

// listWith is the plain model of spanSet.with.
func listWith(list, added []span, oldest uint64) (union []span) {
	if len(added) == 0 {
		return list
	}
	all := append(slices.DeleteFunc(slices.Clone(list), func(s span) bool { return s.to < oldest }), added...)
	for _, s := range sortedSpans(all) {
		union = appendSpan(union, s)
	}
	return union
}

func sortedSpans(spans []span) []span {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	return spans
}

// spacedSpans returns n spans of one number each, at every step-th number.
func spacedSpans(n, step uint64) (spans []span) {
	for i := range n {
		spans = append(spans, span{(i + 1) * step, (i + 1) * step})
	}
	return spans
}

// checkBalance returns the height of a tree. It fails unless each node is as wide as it should be.
func checkBalance(t *testing.T, s *spanSet, leastWidth int) (height int) {
	if s.width() < leastWidth || s.width() > maxWidth || len(s.children) == 1 {
		t.Fatalf("a node has %d spans and %d children", len(s.spans), len(s.children))
	}
	for i := range s.children {
		h := checkBalance(t, &s.children[i], minWidth)
		if i > 0 && h != height {
			t.Fatalf("siblings have the heights %d and %d", height, h)
		}
		height = h
	}
	return height + 1
}

// checkLookups compares the set with its list at some edges of spans, and beyond both ends.
func checkLookups(t *testing.T, rnd *rand.Rand, set *spanSet, list []span) {
	numbers := []uint64{0, 1, set.last, set.last + 1, noNumber - 1}
	for range min(len(list), 4) {
		s := list[rnd.IntN(len(list))]
		numbers = append(numbers, s.from-1, s.from, s.to, s.to+1)
	}
	for _, number := range numbers {
		next, before := span{noNumber, noNumber}, uint64(0)
		for _, s := range list {
			before += min(s.to+1, number) - min(s.from, number)
			if s.to >= number {
				next = s
				break
			}
		}
		got, _ := set.next(number)
		if got != next || set.countBefore(number) != before || set.has(number) != (next.from <= number) {
			t.Fatalf("at %d: got the span %v after %d numbers, want %v after %d", number, got, set.countBefore(number), next, before)
		}
	}
}

// randomSpans returns the spans of one write to a topic with the messages up to last, which has dropped those of list.
func randomSpans(rnd *rand.Rand, list []span, last uint64) (added []span) {
	kind, count := rnd.IntN(20), 1+rnd.IntN(1<<rnd.IntN(10))
	switch {
	case kind == 0: // it covers anything from a few spans to whole levels of the tree
		from := 1 + rnd.Uint64N(last)
		return []span{{from, from + rnd.Uint64N(1+last>>rnd.IntN(8))}}
	case kind == 1:
		return nil
	case kind < 7 && len(list) > 1: // they close gaps, in one region
		for i := rnd.IntN(len(list) - 1); i < len(list)-1 && len(added) < count; i += 1 + rnd.IntN(8)/7 {
			added = append(added, span{list[i].to + 1, list[i+1].from - 1})
		}
		return added
	}
	window := 1 + last>>rnd.IntN(6) // young messages, or any
	for range count {
		from := last + 1 - rnd.Uint64N(min(window, last))
		added = append(added, span{from, from + rnd.Uint64N(3)})
	}
	return sortedSpans(added)
}

func TestSpanSetAgreesWithAList(t *testing.T) {
	seeds, heights := uint64(40), map[int]bool{}
	if testing.Short() {
		seeds = 8
	}
	for seed := range seeds {
		rnd := rand.New(rand.NewPCG(seed, 4))
		list := spacedSpans([]uint64{0, 20, 1000, 34_000}[seed%4], 5)
		set, last, oldest := newSpanSet(slices.Clone(list)), 5*uint64(len(list))+1, uint64(0)
		for round := range 80 {
			last += rnd.Uint64N(1 << rnd.IntN(14))
			switch kind := rnd.IntN(40); {
			case kind == 0:
				oldest += rnd.Uint64N(last + 1 - min(oldest, last))
			case kind < 10 && len(list) > 0: // at the end of a span, or just beside it
				oldest = list[rnd.IntN(min(len(list), 100))].to + rnd.Uint64N(3) - 1
			}
			added := randomSpans(rnd, list, last)
			earlierSet, earlierList := set, list
			set, list = set.with(added, oldest), listWith(list, added, oldest)
			if !slices.Equal(set.all(), list) || set.len != len(list) {
				t.Fatalf("seed %d, round %d: the set is wrong after adding %v and forgetting before %d", seed, round, added, oldest)
			}
			if !slices.Equal(earlierSet.all(), earlierList) {
				t.Fatalf("seed %d, round %d: the earlier set has changed", seed, round)
			}
			heights[checkBalance(t, &set, 0)] = true
			checkLookups(t, rnd, &set, list)
		}
	}
	if len(heights) < 4 {
		t.Errorf("the trees had only the heights %v", heights)
	}
}

// copiedEntries counts the spans and children in those nodes of s that are not known. It adds them to known.
func copiedEntries(s *spanSet, known map[any]bool) (n int) {
	var array any
	if s.isLeaf() {
		array = &s.spans[0]
	} else {
		array = &s.children[0]
	}
	if known[array] {
		return 0
	}
	known[array] = true
	for i := range s.children {
		n += copiedEntries(&s.children[i], known)
	}
	return n + s.width()
}

func TestSpanSetCopiesOnlyTheWayToAChange(t *testing.T) {
	const spans, step = 300_000, 4
	set, known := newSpanSet(spacedSpans(spans, step)), map[any]bool{}
	copiedEntries(&set, known)
	most := 2 * checkBalance(t, &set, 0) * (maxWidth + 1) // the ways to the added and to the forgotten span
	for name, change := range map[string]struct{ number, oldest uint64 }{
		"a young id":             {spans*step + 2, 0},
		"an old id":              {spans*step/3 + 2, 0},
		"beside an expired span": {spans*step + 2, step + 1},
	} {
		changed := set.with([]span{{change.number, change.number}}, change.oldest)
		if n := copiedEntries(&changed, known); n > most {
			t.Errorf("%s: %d spans and children were copied, want at most %d", name, n, most)
		}
	}
}
