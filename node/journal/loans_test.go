package journal

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestLoansBehaveLikeAMap(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	var table loans
	want := map[message.ID]uint64{}
	for number := uint64(1); number <= 20_000; number++ {
		id := message.ID(rnd.Uint64N(30)<<22 | rnd.Uint64N(40)) // rows of ids, as batches have them
		switch l := table.get(id); {
		case (l != nil) != (want[id] != 0) || (l != nil && l.number != want[id]):
			t.Fatalf("step %d: id %v has the loan %+v, want number %d", number, id, l, want[id])
		case l == nil:
			table.add(loan{id: id, pending: pending{number: number}})
			want[id] = number
		default:
			table.remove(l)
			delete(want, id)
		}
		if number%1000 != 0 {
			continue
		}
		got := map[message.ID]uint64{}
		for l := range table.all() {
			if got[l.id] = l.number; l.number%2 == 0 { // as a replay does
				table.remove(l)
			}
		}
		if !maps.Equal(got, want) {
			t.Fatalf("step %d: the table lists %v, want %v", number, got, want)
		}
		if maps.DeleteFunc(want, func(_ message.ID, number uint64) bool { return number%2 == 0 }); table.count != len(want) {
			t.Fatalf("step %d: the table counts %d, want %d", number, table.count, len(want))
		}
	}
}
