package journal

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSpanSetAgreesWithAList(t *testing.T) {
	const numbers = 40_000
	rnd := rand.New(rand.NewPCG(3, 4))
	var set spanSet
	var list []span
	mostChunks := 0
	for round := range uint64(600) {
		var added []span
		for from := 1 + rnd.Uint64N(4000); from < numbers; from += rnd.Uint64N(4000) {
			added = append(added, span{from, from + rnd.Uint64N(2)})
		}
		if round%250 == 249 { // one that covers whole chunks
			added[1].to += 10_000
		}
		oldest := 10 * round
		all := append(slices.DeleteFunc(list, func(s span) bool { return s.to < oldest }), added...)
		slices.SortFunc(all, func(a, b span) int { return int(a.from) - int(b.from) })
		list = nil
		for _, s := range all {
			list = appendSpan(list, s)
		}
		if set = set.with(added, oldest); !slices.Equal(set.all(), list) {
			t.Fatalf("round %d: got %v, want %v", round, set, list)
		}
		number, want := rnd.Uint64N(numbers+1000), uint64(0)
		for _, s := range list {
			want += min(s.to+1, number) - min(s.from, number)
		}
		if got := set.countBefore(number); got != want {
			t.Fatalf("round %d: %d numbers before %d, want %d", round, got, number, want)
		}
		mostChunks = max(mostChunks, len(set))
	}
	if mostChunks < 5 || mostChunks > 50 {
		t.Errorf("the set had up to %d chunks, want 5 to 50", mostChunks)
	}
}
