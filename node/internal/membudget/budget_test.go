package membudget

import (
	"math/rand/v2"
	"testing"
)

const mb = 1 << 20

func hold(b *Budget, bytes, index int64) *Account {
	a := b.Account()
	a.Set(bytes, index)
	return &a
}

func TestWithoutLimit(t *testing.T) {
	b := New(0)
	hold(b, 1<<50, 0)
	b.ObserveHeap(1 << 50)
	if b.Reached(Idle) || b.Crowds(1<<50) || b.Share(Working) < 1<<50 {
		t.Error("a node without a limit was held back")
	}
}

func TestSharesLeaveRoomForHigherLevels(t *testing.T) {
	b := New(160 * mb)
	for _, level := range []Level{Idle, Waiting, LongLived, Working, Ephemeral} {
		if b.Share(level) < mb {
			t.Errorf("level %d has a share of %d bytes", level, b.Share(level))
		}
		for range 1000 {
			hold(b, b.Share(level), 0)
		}
		if level == Waiting && b.Left(full) < b.Size()/3 {
			t.Errorf("bytes that could be on disk leave only %d", b.Left(full))
		}
	}
	if b.Used() > 60*mb {
		t.Errorf("%d bytes are used, which exceeds the budget by more than half", b.Used())
	}
}

func TestHoldersThatHangLeaveSmallShares(t *testing.T) {
	b := New(512 * mb)
	for range 50 {
		hold(b, max(b.Share(Working), b.SmallShare()), 0)
	}
	if b.SmallShare() < 64<<10 {
		t.Errorf("got a small share of %d bytes", b.SmallShare())
	}
}

func TestTurnsComeInOrder(t *testing.T) {
	b := New(160 * mb)
	first, huge, impatient, small := b.Enqueue(mb), b.Enqueue(100*mb), b.Enqueue(5*mb), b.Enqueue(1)
	impatient.End()
	turns := []*Turn{first, huge, small}
	for i, current := range turns {
		for j, turn := range turns[i:] {
			if turn.HasCome() != (turn == current) || b.IsEmpty() {
				t.Fatalf("during turn %d, turn %d has come: %v", i, i+j, turn.HasCome())
			}
		}
		current.End()
	}
	if !b.IsEmpty() {
		t.Error("bytes are lent after the last turn")
	}
}

func TestLargeIndexesStopFirst(t *testing.T) {
	b := New(160 * mb)
	a := hold(b, 0, 40*mb)
	if !b.Crowds(40*mb) || b.Crowds(4*mb) {
		t.Error("an index that fills the budget must stop, and no small one")
	}
	if a.Set(0, 45*mb); !b.Crowds(1) || b.Crowds(0) {
		t.Error("all indexes must stop at their level")
	}
	if a.Set(60*mb, 0); b.Crowds(9*mb) || !b.Crowds(11*mb) {
		t.Error("other bytes must leave the indexes a quarter of the budget")
	}
}

func TestEphemeralBytesAndIndexesLeaveEachOtherRoom(t *testing.T) {
	for _, c := range []struct{ backlog, ephemeral, stated, want int64 }{
		{0, 0, 0, 40 * mb},
		{0, 40 * mb, 40 * mb, 40 * mb},
		{20 * mb, 20 * mb, 20 * mb, 20 * mb},
		{0, 60 * mb, 60 * mb, 20 * mb},
		{0, 4 * mb, 400 * mb, 40 * mb}, // a hundred holders of the same bodies
	} {
		b := New(160 * mb)
		hold(b, c.backlog, 0)
		hold(b, 0, 0).SetEphemeral(c.ephemeral, c.stated)
		before, index := b.Share(Working), int64(0)
		for a := b.Account(); !b.Crowds(index); a.Set(0, index) {
			index += mb
		}
		if index != c.want {
			t.Errorf("%+v: the index stops at %d", c, index)
		}
		if c.ephemeral >= b.Size() && b.Share(Working) != before {
			t.Errorf("%+v: the index has changed the share of a worker from %d to %d", c, before, b.Share(Working))
		}
		bodies := c.backlog + c.ephemeral
		for range 20 {
			share := b.Share(Ephemeral)
			bodies += share
			hold(b, 0, 0).SetEphemeral(share, share)
		}
		if bodies > 60*mb || b.Used() > 100*mb {
			t.Errorf("%+v: %d bytes are used, %d of them by bodies", c, b.Used(), bodies)
		}
	}
}

func TestOptionalIndexesLeaveAThird(t *testing.T) {
	b := New(160 * mb)
	const step = 20_000
	for range 100 {
		for a, index := b.Account(), int64(step); b.Spares(index); index += step {
			a.Set(0, index)
		}
	}
	if used := b.Used(); used < b.Size()/2 || used > b.Size()*2/3 {
		t.Errorf("they take %d of %d bytes", used, b.Size())
	}
}

func TestUnexplainedHeapCounts(t *testing.T) {
	b := New(160 * mb)
	hold(b, 10*mb, 0)
	for live, want := range map[int64]int64{5 * mb: 10 * mb, 50 * mb: 10 * mb, 85 * mb: 45 * mb} {
		if b.ObserveHeap(live); b.Used() != want {
			t.Errorf("a heap of %d: got %d used, want %d", live, b.Used(), want)
		}
	}
}

// Several holders get the same batches and some of their own, and give them up at different paces.
func TestSharedBytesCountOnce(t *testing.T) {
	const batch = 50_000
	b, r := New(10_000*mb), rand.New(rand.NewPCG(1, 2))
	var pool Pool
	var holders [8]struct {
		Holding
		batches int64
	}
	for range 2000 {
		offer := Offer{Pool: &pool, Bytes: batch}
		longest := int64(0)
		for i := range holders {
			h := &holders[i]
			h.Accept(b, &offer, h.batches*batch, (h.batches+1)*batch)
			h.batches = max(h.batches+1-r.Int64N(int64(i+2)), 0)
			if shared := h.Shared(h.batches * batch); shared != h.batches*batch {
				t.Fatalf("%d of %d bytes are shared", shared, h.batches*batch)
			}
			longest = max(longest, h.batches*batch)
		}
		offer.Close()
		if used := b.Used(); used < longest || used > longest+lotBytes+batch {
			t.Fatalf("%d bytes are counted, and the longest holder has %d", used, longest)
		}
	}
	slowest := &holders[0]
	if shared := slowest.Shared((slowest.batches + 1) * batch); shared != slowest.batches*batch {
		t.Errorf("got %d shared bytes, which include some of the holder's own", shared)
	}
	for i := range holders {
		holders[i].Shared(0)
	}
	if b.Used() != 0 {
		t.Errorf("%d bytes are counted without a holder", b.Used())
	}
}
