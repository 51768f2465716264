package memqueue

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// bodies makes a batch with rising ids.
func bodies(first message.ID, texts ...string) []message.Message {
	batch := make([]message.Message, len(texts))
	for i, text := range texts {
		batch[i] = message.Message{ID: first + message.ID(i), Body: text}
	}
	return batch
}

// numbered returns a batch of n messages with ids from first on.
func numbered(first message.ID, n int) []message.Message {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = strconv.Itoa(i)
	}
	return bodies(first, texts...)
}

func TestMemoryTakesByBytes(t *testing.T) {
	for name, c := range map[string]struct {
		held     []string
		n, bytes int
		want     int
	}{
		"what is within the bound":                {held: []string{"aa", "bb", "cc"}, n: 9, bytes: 4, want: 2},
		"a first message whatever its size":       {held: []string{"aaaaaa", "b"}, n: 9, bytes: 4, want: 1},
		"no large message behind a small one":     {held: []string{"a", "bbbbbb"}, n: 9, bytes: 4, want: 1},
		"no more messages than asked for":         {held: []string{"a", "b", "c"}, n: 2, bytes: 4, want: 2},
		"a message of exactly the bound and more": {held: []string{"aaaa", "b"}, n: 9, bytes: 4, want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			var m FIFO
			m.Push(bodies(1, c.held...), nil)
			if got := m.Take(nil, c.n, c.bytes); len(got) != c.want {
				t.Errorf("took %d, want %d", len(got), c.want)
			}
		})
	}
}

func TestMemoryIsFirstInFirstOut(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var m FIFO
	var want []message.Message
	var id message.ID
	size := int64(0)
	for range 5000 {
		if r.IntN(2) == 0 {
			batch := bodies(id, make([]string, r.IntN(150))...)
			for i := range batch {
				batch[i].Body = strings.Repeat("x", r.IntN(5))
				size += int64(len(batch[i].Body))
			}
			id += message.ID(len(batch))
			m.Push(batch, nil)
			want = append(want, batch...)
		} else {
			got := m.Take(nil, r.IntN(200), r.IntN(300))
			if !slices.Equal(got, want[:len(got)]) {
				t.Fatal("messages came in another order")
			}
			want = want[len(got):]
			for _, m := range got {
				size -= int64(len(m.Body))
			}
		}
		if m.count != len(want) || m.bytes != size {
			t.Fatalf("holds %d messages of %d bytes, want %d of %d", m.count, m.bytes, len(want), size)
		}
	}
	m.Drop(math.MaxInt)
	if m.count != 0 || m.bytes != 0 || m.head != nil {
		t.Error("something is left after drop")
	}
}

func TestMemoryHoldsNothingWhenEmpty(t *testing.T) {
	var m FIFO
	m.Push(bodies(1, make([]string, 1000)...), nil)
	m.Take(nil, 1000, math.MaxInt)
	if m.head != nil || m.tail != nil {
		t.Error("an empty queue holds a chunk")
	}
}

// TestSharedBlocksEqualCopies puts the same batches into queues that share blocks and into one that has copies.
func TestSharedBlocksEqualCopies(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	sharers := make([]FIFO, 3)
	want := make([][]message.Message, len(sharers))
	var id message.ID
	for range 3000 {
		batch := bodies(id, make([]string, 1+r.IntN(150))...)
		for i := range batch {
			batch[i].Body = strings.Repeat("x", r.IntN(5))
		}
		id += message.ID(len(batch))
		shared := Share(batch, len(sharers))
		for i := range sharers {
			n := len(batch) // or less, as where memory is full
			if r.IntN(3) == 0 {
				n = r.IntN(n + 1)
			}
			sharers[i].Push(batch[:n], shared)
			want[i] = append(want[i], batch[:n]...)
			got := sharers[i].Take(nil, r.IntN(200), math.MaxInt)
			if !slices.Equal(got, want[i][:len(got)]) {
				t.Fatalf("queue %d gave other messages", i)
			}
			want[i] = want[i][len(got):]
			if sharers[i].count != len(want[i]) {
				t.Fatalf("queue %d has %d messages, want %d", i, sharers[i].count, len(want[i]))
			}
		}
	}
	for i := range sharers {
		sharers[i].Drop(math.MaxInt)
		if sharers[i].bytes != 0 || sharers[i].head != nil {
			t.Error("something is left after drop")
		}
	}
}

// TestSharedBlocksAreFreedByTheLastReader: the blocks release their bodies then, and no sooner.
func TestSharedBlocksAreFreedByTheLastReader(t *testing.T) {
	var a, b FIFO
	batch := numbered(1, 100)
	shared := Share(batch, 3)
	second := shared.next
	a.Push(batch, shared)
	b.Push(batch[:64], shared)
	shared.ReleaseAll() // by one that was going away
	a.Take(nil, 100, math.MaxInt)
	if got := b.Take(nil, 1, math.MaxInt); got[0].Body != batch[0].Body {
		t.Error("a block was given back while somebody had not read it")
	}
	if second.messages[0] != (message.Message{}) {
		t.Error("a block still holds messages that nobody wants")
	}
	b.Drop(math.MaxInt)
	if shared.messages[0] != (message.Message{}) || shared.next != nil {
		t.Error("a dropped block still holds messages")
	}
}

func TestSmallBatchIsNotShared(t *testing.T) {
	if Share(numbered(1, MinSharedBatch-1), 8) != nil {
		t.Error("a batch below shareFrom was shared")
	}
}

func TestExtractLeavesAllOtherMessagesInOrder(t *testing.T) {
	var m FIFO
	for id := range message.ID(9) {
		m.Push([]message.Message{{ID: id}}, nil)
	}
	taken := m.Extract(3, func(one *message.Message) bool { return slices.Contains([]message.ID{2, 3, 5, 7}, one.ID) })
	got, left := message.IDs(taken), message.IDs(m.Extract(9, nil))
	if !slices.Equal(got, []message.ID{2, 3, 5}) || !slices.Equal(left, []message.ID{0, 1, 4, 6, 7, 8}) {
		t.Errorf("got %d, and %d are left", got, left)
	}
}
