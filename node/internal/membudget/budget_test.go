package membudget

import (
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

const mb = 1 << 20

// full returns a budget of 40 MB with a reserve of 20 MB, and the account that has filled it.
func full() (*Budget, *Account) {
	b := New(160 * mb)
	backlog := b.Account()
	backlog.Set(Use{Own: b.Size()})
	return b, &backlog
}

func TestWithoutLimit(t *testing.T) {
	b := New(0)
	a := b.Account()
	a.Set(Use{Own: 1 << 50})
	b.ObserveHeap(1 << 50)
	if b.Full() || b.Crowds(1<<50) || a.Room(Doubted) != math.MaxInt64 || a.ShouldRepay() {
		t.Error("a node without a limit was held back")
	}
}

func TestBacklogLeavesReserve(t *testing.T) {
	b, backlog := full()
	a := b.Account()
	if room := a.Room(Trusted); !b.Full() || backlog.Borrows() || room != 20*mb/3 {
		t.Errorf("got room for %d bytes, want a third of the reserve", room)
	}
	backlog.Set(Use{})
	if b.Used() != 0 || a.Room(Doubted) != math.MaxInt64 {
		t.Errorf("%d bytes are used after all was given back", b.Used())
	}
}

func TestAccountsThatNeverRepayLeaveRoomForBetterOnes(t *testing.T) {
	b, _ := full()
	for _, trust := range []Trust{Doubted, Unknown, Needy, Trusted} {
		if a := b.Account(); a.Room(trust) < mb/10 {
			t.Errorf("trust %d has room for %d bytes", trust, a.Room(trust))
		}
		for range 1000 {
			a := b.Account()
			a.Set(Use{Own: a.Room(trust), Trust: trust})
		}
	}
	if b.Used() > 60*mb {
		t.Errorf("%d bytes are used, more than the budget and the reserve", b.Used())
	}
}

func TestTrustedAccountsThatHangLeaveRoomForNewOnes(t *testing.T) {
	b, _ := full()
	for range 12 {
		a := b.Account()
		a.Set(Use{Own: a.Room(Trusted), Trust: Trusted})
	}
	a := b.Account()
	if a.Room(Trusted) < mb/10 || a.Room(Needy) < mb/20 {
		t.Errorf("a trusted account has room for %d bytes, and a needy one for %d", a.Room(Trusted), a.Room(Needy))
	}
}

func TestBudgetThatIsGivenBackFreesReserve(t *testing.T) {
	b, backlog := full()
	hog, a := b.Account(), b.Account()
	hog.Set(Use{Own: 20 * mb})
	backlog.Set(Use{Own: b.Size() - 18*mb})
	if room := a.Room(Trusted); room != 6*mb {
		t.Errorf("got room for %d bytes, want a third of the 18 MB that are free", room)
	}
}

func TestTrialsBeyondReserveAreRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := full()
		hog := b.Account()
		hog.Set(Use{Own: 20 * mb})
		tried := 0
		for range 600 {
			if a := b.Account(); a.MayTry(Doubted, mb) {
				a.Set(Use{Own: mb})
				tried++
			}
			time.Sleep(100 * time.Millisecond)
		}
		if tried != 3 || !hog.ShouldRepay() {
			t.Errorf("got %d trials of 1 MB in a minute, want 3", tried)
		}
	})
}

func TestIndexesAndMovedBytesDoNotBorrow(t *testing.T) {
	b, _ := full()
	a, other := b.Account(), b.Account()
	if b.Crowds(9 * mb) {
		t.Error("an index below half the reserve must stop")
	}
	a.Set(Use{Own: 30 * mb, Index: 30 * mb, Moved: true})
	if a.Borrows() || other.Room(Trusted) != 20*mb/3 || !b.Crowds(1) || b.Crowds(0) {
		t.Errorf("another account has room for %d bytes", other.Room(Trusted))
	}
}

func TestBorrowedBytesStopNoIndex(t *testing.T) {
	b, _ := full()
	hog := b.Account()
	hog.Set(Use{Own: 15 * mb})
	if !hog.Borrows() || b.Crowds(9*mb) || !b.Crowds(11*mb) {
		t.Error("with most of the reserve lent, an index must still stop at half its size")
	}
}

func TestUnexplainedHeapCounts(t *testing.T) {
	b := New(160 * mb)
	a := b.Account()
	a.Set(Use{Own: 10 * mb})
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
