package memqueue

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestDeferredAreOrderedByDueTime(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	var d Deferred
	for id := range message.ID(5000) {
		d.Push(message.Message{ID: id, Due: int64(r.IntN(100))})
		if r.IntN(3) == 0 {
			d.Pop()
		}
	}
	last := message.Message{Due: -1}
	for len(d.heap) > 0 {
		earliest := d.Earliest()
		m := d.Pop()
		if m.Due != earliest || sooner(&m, &last) {
			t.Fatalf("due %d id %d after due %d id %d", m.Due, m.ID, last.Due, last.ID)
		}
		last = m
	}
	if d.Earliest() != never {
		t.Error("something is due with nothing deferred")
	}
}

func TestDeferredFreeMemory(t *testing.T) {
	var d Deferred
	for id := range message.ID(10000) {
		d.Push(message.Message{ID: id})
	}
	for len(d.heap) > 100 {
		d.Pop()
	}
	if cap(d.heap) > 1024 {
		t.Errorf("100 messages have room for %d", cap(d.heap))
	}
	for len(d.heap) > 0 {
		d.Pop()
	}
	if cap(d.heap) > 16 {
		t.Errorf("an empty heap has room for %d messages, want at most 16", cap(d.heap))
	}
}

func TestDeferredFirstAndRemove(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	for range 200 {
		var d Deferred
		var want []message.Message
		for id := range message.ID(r.IntN(100)) {
			m := message.Message{ID: id, Due: int64(r.IntN(20))}
			d.Push(m)
			want = append(want, m)
		}
		slices.SortFunc(want, func(a, b message.Message) int { return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.ID, b.ID)) })
		n := r.IntN(120)
		if got := d.first(n); !slices.Equal(got, want[:min(n, len(want))]) {
			t.Fatalf("the first %d of %v are %v", n, want, got)
		}
		var gone []message.Message
		want = slices.DeleteFunc(want, func(m message.Message) bool {
			if r.IntN(3) > 0 {
				return false
			}
			gone = append(gone, m)
			return true
		})
		d.Extract(len(gone)+1, func(m *message.Message) bool { return slices.Contains(gone, *m) })
		if got := d.first(len(want) + 1); !slices.Equal(got, want) {
			t.Fatalf("after removing %v there are %v, want %v", gone, got, want)
		}
	}
}
