package journal

import (
	"bytes"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

func exampleEntry() []byte {
	b := appendRecord([]byte{entryFormat}, kindOpen, "t", func(b []byte) []byte { return appendBool(b, true) })
	b = published{topic: &Topic{name: "t"}, batch: batch("one", "two")}.append(b)
	rec := cursorRecord{channel: "c", whole: true, next: 3, changes: []change{{pending: pending{1, 9, 3}}, stillRunning(pending{2, 9, 1})}}
	return appendRecord(b, kindCursor, "t", rec.append)
}

func applyTo(s *state, entry []byte, salvage bool) error {
	return s.apply(s.index+1, entry, applyContext{wal.Place{File: "log"}, salvage, func(_, _ string) {}})
}

// FuzzApply applies any entry: a damaged or foreign one may return an error, but must never panic.
func FuzzApply(f *testing.F) {
	f.Add(exampleEntry(), false)
	f.Add(exampleEntry(), true)
	f.Fuzz(func(t *testing.T, entry []byte, salvage bool) {
		s := newState(0)
		if applyTo(s, entry, salvage) != nil {
			return
		}
		for _, topic := range s.topics {
			topic.sweep(nil)
		}
		must(t, s.write(io.Discard))
	})
}

// FuzzSnapshot reads any bytes as a snapshot, a request and the bytes of a run. A state that it accepts must survive being written.
func FuzzSnapshot(f *testing.F) {
	s := newState(0)
	var b bytes.Buffer
	must(f, applyTo(s, exampleEntry(), false))
	must(f, s.write(&b))
	f.Add(b.Bytes())
	f.Add([]byte{13, 0, 0, 0, plainFormat, 0, 1, 1, 't', 1, 1, 1, 0, 0, 1, 1, 1})
	f.Add(request{7, []wantedRange{{"t", 1, 2}}}.append(nil))
	f.Fuzz(func(t *testing.T, content []byte) {
		_, _ = decodeRequest(content)
		_, _ = (&run{first: 1, end: 9, count: 2}).decode(content)
		s, err := readAnyState(bytes.NewReader(content), 1, "file")
		if err != nil || isLegacy(content[4:]) {
			return
		}
		var b bytes.Buffer
		must(t, s.write(&b))
		if again, err := readAnyState(&b, 1, "file"); err != nil || again.String() != s.String() {
			t.Errorf("read %v, and after writing that %v: %v", s, again, err)
		}
	})
}

func TestPendingSetBehavesLikeAMap(t *testing.T) {
	for seed := range uint64(2) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var set pendingSet
		model := map[uint64]pending{}
		for round := range 60 {
			var changes []change
			for from, n := rnd.Uint64N(4000), rnd.IntN(900); n > 0; n-- {
				c := change{pending: pending{1 + from + rnd.Uint64N(1000), rnd.Int64N(1000), uint16(rnd.Uint32())}, gone: rnd.IntN(60) < round}
				if changes, model[c.number] = append(changes, c), c.pending; c.gone {
					delete(model, c.number)
				}
			}
			before, had := set.clone(), slices.Collect(set.all())
			if set.update(lastOfEach(changes)); !slices.Equal(slices.Collect(before.all()), had) {
				t.Fatalf("seed %d: a clone has changed", seed)
			}
			due, next := set.takeDue(rnd.Int64N(1000))
			for p := range due.all() {
				if p.due >= next {
					t.Fatalf("seed %d: %+v is due, and the next one at %d", seed, p, next)
				}
			}
			set.addAll(due)
			from, to := rnd.Uint64N(2500), rnd.Uint64N(5100)
			var want []pending
			for _, number := range slices.Sorted(maps.Keys(model)) {
				if from <= number && number < to {
					want = append(want, model[number])
				}
			}
			if !slices.Equal(slices.Collect(set.between(from, to)), want) || set.countBetween(from, to) != len(want) || set.count != len(model) {
				t.Fatalf("seed %d: got %d of %d in [%d, %d), want %d of %d", seed, set.countBetween(from, to), set.count, from, to, len(want), len(model))
			}
		}
	}
}
