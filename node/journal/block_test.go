package journal

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

func randomDues(rnd *rand.Rand, n int, spread int64) []pending {
	list := consecutive(1, uint64(n)+1)
	for i := range list {
		list[i].due, list[i].attempts = rnd.Int64N(spread), uint16(rnd.IntN(3))
	}
	return list
}

func TestCutLeavesTheBlocksThatARewriteWould(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, spread := range []int64{1, 20, 1 << 62} {
		var set pendingSet
		list := randomDues(rnd, 1100, spread)
		set.add(list)
		for range 3000 {
			gone := []change{removal(pending{number: rnd.Uint64N(1200)})}
			var want []pending
			list, want = cutGone(list, gone, nil)
			if got := set.take(gone); !slices.Equal(got, want) || set.count != len(list) || !slices.Equal(slices.Collect(set.all()), list) {
				t.Fatalf("took %v and left %d, want %v and the other %d", got, set.count, want, len(list))
			}
			for _, b := range set.blocks {
				if rewritten := newBlock(b.appendTo(nil)); !reflect.DeepEqual(b, rewritten) {
					t.Fatalf("got the block %+v, want %+v", b, rewritten)
				}
			}
		}
	}
}

func BenchmarkTakeOneOfAMillion(b *testing.B) {
	var all, set pendingSet
	rnd := rand.New(rand.NewPCG(1, 2))
	all.add(randomDues(rnd, 1e6, 1e15))
	for b.Loop() {
		if set.count < 900_000 {
			set = all.clone()
		}
		set.take([]change{removal(pending{number: rnd.Uint64N(1e6)})})
	}
}
