package journal

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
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
		case table.at(want[id]) != l || table.at(number) != nil:
			t.Fatalf("step %d: number %d has the loan %+v, want %+v", number, want[id], table.at(want[id]), l)
		case l == nil:
			table.add(loan{id: id, pending: pending{number: number}})
			want[id] = number
		default:
			table.remove(l)
			if l := table.at(want[id]); l != nil {
				t.Fatalf("step %d: the removed number %d has the loan %+v", number, want[id], l)
			}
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

func TestCallsAboutOneJobScanNoLoans(t *testing.T) {
	if invariants.On {
		t.Skip("the checks scan all loans")
	}
	const jobs = 300
	topic, c := keyedOrders(t, openOn(t, newDisk(1), Options{}))
	for range jobs {
		publish(t, topic, "job")
		takeOne(t, c)
	}
	scans := func() int {
		topic.mu.Lock()
		defer topic.mu.Unlock()
		return c.lent.scans
	}
	cancel(t, topic, 1) // builds the chains
	before := scans()
	for number := uint64(2); number <= jobs; number += 7 {
		m, err := topic.ReadUnfinished(number)
		must(t, err)
		state, awaited := topic.Awaited(number, c.channel)
		if m == nil || !awaited || state.ID != m.ID || !topic.Outstanding(number, number+1).Has(number) {
			t.Fatalf("job %d is read as %v, and its channel has it as %+v", number, m, state)
		}
		if copies := cancel(t, topic, number); len(copies) != 1 || copies[0].Lent != m.ID {
			t.Fatalf("the cancel of job %d finds %+v, want the loan of %v", number, copies, m.ID)
		}
	}
	if n := scans() - before; n > 0 {
		t.Errorf("the calls have scanned all loans %d times", n)
	}
}

func TestLoansAreFoundByNumberInFewSteps(t *testing.T) {
	for _, stride := range []uint64{1, 10, 1 << 10, 1 << 20} { // the jobs of a busy key may lie at any distance
		var table loans
		for n := range uint64(4000) {
			table.add(loan{id: message.ID(n + 1), pending: pending{number: 1 + n*stride}})
		}
		table.at(1)
		for _, slot := range table.byNumber.heads {
			steps := 0
			for ; slot != 0; slot = table.byNumber.next[slot] {
				steps++
			}
			if steps > 16 {
				t.Fatalf("numbers at a distance of %d make a chain of %d", stride, steps)
			}
		}
	}
}
