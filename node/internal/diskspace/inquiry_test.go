package diskspace

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// share is a disk with a reserve of 1,024 MB, whose answers can take long. They describe the moment of the question.
type share struct {
	*Manager
	free, used, delay, calls atomic.Int64
}

func newShare(free int64) *share {
	s := new(share)
	s.free.Store(free * mb)
	answer := func() {
		s.calls.Add(1)
		time.Sleep(time.Duration(s.delay.Load()))
	}
	s.Manager = New(func() (int64, int64) {
		defer answer()
		return s.free.Load(), 100 << 30
	}, nil)
	s.held.Store(60_000 * mb)
	s.Watch(Users{
		Measure: func() (Use, error) {
			defer answer()
			return Use{OnDisk: map[string]int64{"large": 60_000 * mb, "limited": s.used.Load()}, Durable: true}, nil
		},
		PolicyOf: func(string) policy.Limits { return policy.Limits{Budget: shareBudget} },
	})
	return s
}

var shareBudget = policy.Budget{Pattern: "limited", Bytes: 100 * mb}

// slowDown makes all figures old, and later answers take d.
func (s *share) slowDown(t *testing.T, d time.Duration) {
	time.Sleep(time.Minute)
	s.delay.Store(int64(d))
	t.Cleanup(func() { time.Sleep(2 * d) })
}

func TestPublishesAndHealthGoOnWhileTheDiskHangs(t *testing.T) {
	for _, free := range []int64{50_000, 600} {
		synctest.Test(t, func(t *testing.T) {
			s := newShare(free)
			j := s.ForJournal(nil)
			use := func() {
				if err := errors.Join(s.AdmitQueued("limited"), s.AdmitWithin(shareBudget, 1), s.StopRoom.Health(), j.Admit("limited", 1), j.Health()); err != nil {
					t.Errorf("%d MB: %v", free, err)
				}
				if j.HasRoom() != (free > 1024) {
					t.Errorf("%d MB: the journal's room has changed", free)
				}
			}
			use()
			s.slowDown(t, time.Hour)
			began, calls := time.Now(), s.calls.Load()
			for range 100 {
				use()
				time.Sleep(time.Second)
			}
			if waited, calls := time.Since(began)-100*time.Second, s.calls.Load()-calls; waited > usagePatience+gaugePatience || calls > 2 {
				t.Errorf("%d MB: they have waited for %v, and left %d calls hanging", free, waited, calls)
			}
		})
	}
}

func TestSlowDiskHoldsMemoryTopicsUpOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShare(50_000)
		s.ForJournal(nil).Free()
		s.slowDown(t, 2*usagePatience)
		began := time.Now()
		for range 100 {
			_ = s.AdmitQueued("small")
			time.Sleep(time.Second)
		}
		if waited := time.Since(began) - 100*time.Second; waited > gaugePatience {
			t.Errorf("they have waited for %v", waited)
		}
	})
}

func TestShortDiskIsNotAskedForEachPublishOfASmallTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShare(600)
		s.ForJournal(nil)
		_ = s.AdmitQueued("small")
		before := s.calls.Load()
		for range 100 {
			if err := s.AdmitQueued("small"); err != nil {
				t.Fatal(err)
			}
		}
		if calls := s.calls.Load() - before; calls > 0 {
			t.Errorf("the disk was asked %d times", calls)
		}
	})
}

func TestOldFiguresRefuseNoBatchAndAdmitNoOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShare(600)
		j := s.ForJournal(nil)
		if s.AdmitQueued("large") == nil {
			t.Fatal("the largest topic is admitted on a short disk")
		}
		s.slowDown(t, 2*time.Second)
		s.free.Store(50_000 * mb)
		if err := errors.Join(s.AdmitQueued("large"), s.StopRoom.Begin(growing("large", 1))); err != nil {
			t.Errorf("after space was freed: %v", err)
		}
		time.Sleep(time.Minute)
		s.free.Store(mb)
		_ = j.Admit("large", 1) // does not wait for the answer
		if s.StopRoom.Begin(growing("large", 1)) == nil {
			t.Error("a full disk is written to")
		}
		if time.Sleep(time.Second); j.Admit("large", 1) == nil {
			t.Error("a journal ignores the disk's late answer")
		}
	})
}

func TestSlowMeasurementsLetNoTopicExceedItsBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShare(50_000)
		_ = s.AdmitWithin(shareBudget, 0)
		s.slowDown(t, time.Second)
		for !errors.Is(s.AdmitWithin(shareBudget, mb), queue.ErrFull) {
			s.used.Add(mb)
			time.Sleep(12 * time.Millisecond)
		}
		if used := s.used.Load(); used < shareBudget.Bytes || used > shareBudget.Bytes+shareBudget.Bytes/overdraftShare+mb {
			t.Errorf("the topic is refused at %d MB", used/mb)
		}
	})
}
