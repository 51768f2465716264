package queue

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestDeferredAreOrderedByDueTime(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	var d deferred
	for id := range message.ID(5000) {
		d.push(message.Message{ID: id, Due: int64(r.IntN(100))})
		if r.IntN(3) == 0 {
			d.pop()
		}
	}
	last := message.Message{Due: -1}
	for len(d.heap) > 0 {
		earliest := d.earliest()
		m := d.pop()
		if m.Due != earliest || sooner(&m, &last) {
			t.Fatalf("due %d id %d after due %d id %d", m.Due, m.ID, last.Due, last.ID)
		}
		last = m
	}
	if d.earliest() != never {
		t.Error("something is due with nothing deferred")
	}
}

func TestDeferredFreeMemory(t *testing.T) {
	var d deferred
	for id := range message.ID(10000) {
		d.push(message.Message{ID: id})
	}
	for len(d.heap) > 100 {
		d.pop()
	}
	if cap(d.heap) > 1024 {
		t.Errorf("100 messages have room for %d", cap(d.heap))
	}
	for len(d.heap) > 0 {
		d.pop()
	}
	if cap(d.heap) > 16 {
		t.Errorf("an empty heap has room for %d messages, want at most 16", cap(d.heap))
	}
}

func TestDeferredFirstAndRemove(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	for range 200 {
		var d deferred
		var want []message.Message
		for id := range message.ID(r.IntN(100)) {
			m := message.Message{ID: id, Due: int64(r.IntN(20))}
			d.push(m)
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
		d.extract(len(gone)+1, func(m *message.Message) bool { return slices.Contains(gone, *m) })
		if got := d.first(len(want) + 1); !slices.Equal(got, want) {
			t.Fatalf("after removing %v there are %v, want %v", gone, got, want)
		}
	}
}

// BenchmarkPeekDeferred measures how long ten of a million deferred messages keep the channel locked.
func BenchmarkPeekDeferred(b *testing.B) {
	c := testChannel(b, testOptions(b))
	batch := make([]message.Message, 1_000_000)
	due := time.Now().Add(time.Hour).UnixNano()
	for i := range batch {
		batch[i] = message.Message{ID: message.ID(i + 1), Due: due + int64(i*7919%1000003)}
	}
	put(b, c, batch)
	for b.Loop() {
		c.Peek(Deferred, 10)
	}
}
